// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

// linksAtDelete attaches one network per list of plugins, runs script in the pod, and calls DEL. It
// returns each macvlan plugin's interface and the pod's secondary links when that plugin's DEL started.
func linksAtDelete(t *testing.T, script string, chains ...string) []string {
	t.Helper()
	f := &trafficFixture{realFixture: newReal(t)}
	f.sh(f.host, "ip link add lan0 up type bridge")
	t.Cleanup(func() { f.sh(f.host, "ip link del lan0") })

	dir := t.TempDir()
	plugins := binaries.Plugins(t)
	log := filepath.Join(dir, "log")
	for name, body := range map[string]string{
		"macvlan": fmt.Sprintf(`[ $CNI_COMMAND = ADD ] || echo $CNI_IFNAME: $(nsenter --net=$CNI_NETNS ip -br link | grep -oE '^(net|own)[0-9]' | sort) >>%s
			exec %s/macvlan`, log, plugins),
		"other-ipam": "exec " + plugins + "/host-local",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\nPATH="+os.Getenv("PATH")+"\n"+body+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	f.path = dir + ":" + f.path

	var names []string
	for i, list := range chains {
		name := fmt.Sprint("n", i)
		list = strings.NewReplacer("RANGE", fmt.Sprintf(`"subnet":"10.%d.0.0/24","dataDir":%q`, 2+i, f.leases()), "DIR", dir).Replace(list)
		f.nad("default", name, map[string]any{"cniVersion": "1.0.0", "name": name, "plugins": json.RawMessage("[" + list + "]")})
		names = append(names, name)
	}
	f.pod(networks, strings.Join(names, ","))

	f.ok("ADD")
	f.sh(f.ns, script)
	f.ok("DEL")
	f.sh(f.ns, `for own in $(ip -br link | grep -oE '^own[0-9]'); do ip link del $own; done`)
	f.wantGone()

	calls, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(calls)), "\n")
}

func TestDeleteRemovesIndependentLinksBeforeThePluginsRun(t *testing.T) {
	const (
		bare    = `{"type":"macvlan","master":"lan0"}`
		lone    = `{"type":"macvlan","master":"lan0","ipam":{"type":"host-local",RANGE}}`
		unknown = `{"type":"macvlan","master":"lan0","ipam":{"type":"other-ipam",RANGE}}`
		chained = lone + `,{"type":"tuning","dataDir":"DIR"}`
		inside  = `{"type":"macvlan","master":"net1","linkInContainer":true}`
	)

	for name, tt := range map[string]struct {
		networks []string
		script   string
		want     []string
	}{
		"lone plugins":               {[]string{lone, bare, lone}, "", []string{"net3:", "net2:", "net1:"}},
		"a chain or an unknown IPAM": {[]string{chained, unknown, lone, lone}, "", []string{"net4: net1 net2", "net3: net1 net2", "net2: net1 net2", "net1: net1"}},
		"a network on top":           {[]string{lone, lone, inside}, "", []string{"net3: net1 net2 net3", "net2: net1 net2", "net1: net1"}},
		"an enslaved link": {
			[]string{lone, lone}, "ip link add own1 type bridge; ip link set net1 master own1", []string{"net2: net1 own1", "net1: net1 own1"},
		},
		"the pod's links in the same groups": {
			[]string{lone, lone},
			"ip link add own1 group 9479 type bridge; ip link add own2 group 9480 type bridge",
			[]string{"net2: own1 own2", "net1: own1 own2"},
		},
		"the pod's link with a deleted link's index": {
			[]string{lone, lone},
			"n=$(ip -o link show net1 | cut -d: -f1); ip link del net1; ip link add own1 index $n link eth0 type macvlan",
			[]string{"net2: own1", "net1: own1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := linksAtDelete(t, tt.script, tt.networks...); !slices.Equal(got, tt.want) {
				t.Errorf("the plugins saw %q, want %q", got, tt.want)
			}
		})
	}
}
