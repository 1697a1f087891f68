// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
	. "github.com/weftnet/weft/test/conformance"
)

// debianPlugins holds Debian's containernetworking-plugins 1.1.1, which rejects CNI version 1.1.0.
const debianPlugins = "/usr/lib/cni"

// A typical KubeVirt bridge network has a marker resource and no capabilities. This one also lacks
// cniVersion and capitalizes "Type". It must attach without warnings and get the requested addresses.
func TestRealPlugins(t *testing.T) {
	kerneltest.Need(t)
	loopback(t)
	for name, dir := range map[string]string{"current": binaries.Plugins(t), "debian": debianPlugins} {
		t.Run(name, func(t *testing.T) {
			if _, err := os.Stat(dir + "/bridge"); err != nil {
				t.Skip("containernetworking-plugins is not installed")
			}
			r := New(t, Kubeconfig)
			r.Netns = kerneltest.Netns(t).Path()
			r.Set(`{"cniVersion":"1.1.0","binDir":` + quote(dir) + `}`)
			r.NAD("default/vm", `{"Type":"bridge","bridge":"br-`+name+`","ipam":{"type":"host-local","subnet":"10.2.0.0/24","dataDir":"$DIR/ipam"}}`,
				map[string]string{ResourceAnnotation: "bridge.network.kubevirt.io/br-" + name})
			withNetworks(r, `[{"name":"vm","interface":"pod16477688c0e","mac":"02:00:00:00:00:07","ips":["10.2.0.7/24"]}]`)

			o := r.Call("ADD")
			if o.Status != 0 || strings.TrimSpace(o.Stderr) != "" {
				t.Fatalf("ADD: %s\n%s", o.Stdout, o.Stderr)
			}
			var status []netstatus.Entry
			must(t, json.Unmarshal([]byte(r.API.Annotation("default", "pod-a", StatusAnnotation)), &status))
			if e := status[len(status)-1]; e.Interface != "pod16477688c0e" || e.MAC != "02:00:00:00:00:07" || !slices.Equal(e.IPs, []string{"10.2.0.7"}) {
				t.Errorf("network-status %+v", status)
			}
			lease := r.At("ipam/vm/10.2.0.7")
			_, err := os.Stat(lease)
			must(t, err)

			wantAdded(t, r.Call("DEL"), "pa DEL eth0")
			if _, err := os.Stat(lease); !os.IsNotExist(err) {
				t.Errorf("the address was not released: %v", err)
			}
		})
	}
}
