// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// slowIPAM is a copy of host-local, which the primary network does not use.
const slowIPAM = "slow-ipam"

// slowness is a row of the guide's table of slow components.
type slowness struct {
	title          string
	pods, networks int
	plugin         string // empty for the API server, which then needs add for each write
	add, del       time.Duration
}

// Pods start at the first attempt, and a single DEL returns their addresses, under Multus and under Weft.
func TestSlowComponents(t *testing.T) {
	bridged := primaries()[0]
	weft := startWeft(t, "weft", bridged, nil)
	var rails []string
	for i := range 8 {
		rails = append(rails, fmt.Sprint("rail", i))
		config := fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"type":"macvlan","master":"data","ipam":{"type":%q,"subnet":"10.80.%d.0/24"}}`, rails[i], slowIPAM, i)
		lab.Apply(t, nadManifest(rails[i], config), "--server-side", "--validate=false")
	}

	nodes := []*node{weft, startMultus(t, bridged, prepareMultus(t))}
	for _, n := range nodes {
		_, err := n.Exec(t.Context(), "cp", "/opt/cni/bin/host-local", "/opt/cni/bin/"+slowIPAM)
		must(t, err)
	}

	for _, s := range []slowness{
		{title: "Slow IPAM plugin", pods: 1, networks: 8, plugin: slowIPAM, add: 13 * time.Second, del: 6 * time.Second},
		{title: "Slow primary plugin", pods: 1, networks: 1, plugin: "bridge", add: 80 * time.Second, del: 50 * time.Second},
		{title: "Slow API server", pods: 24, networks: 1, add: 6 * time.Second},
	} {
		t.Run(s.title, func(t *testing.T) {
			if !strings.Contains(manual.Page(t, "migrate/multus.md").Text, "\n| "+s.title+" |") {
				t.Errorf("%s has no such row", guide)
			}
			s.begin(t, nodes)

			var pods sync.WaitGroup
			for _, n := range nodes {
				for i := range s.pods {
					pods.Go(func() {
						name := fmt.Sprintf("slow%s-%d-%s", s.plugin, i, n.role)
						if err := n.startAndStop(t.Context(), name, rails[:s.networks], s.add); err != nil {
							t.Errorf("start and stop the pod %s: %v", name, err)
						}
					})
				}
			}
			pods.Wait()
			for _, n := range nodes {
				eventually.Within(t, 3*time.Minute, n.role+" to leave no address or process", func() error { return n.leaks(t.Context()) })
			}
		})
	}
}

// begin slows the component down until the test ends.
func (s slowness) begin(t *testing.T, nodes []*node) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context())
	if s.plugin == "" {
		end, err := lab.Cluster(t).SlowWrites(ctx, s.add)
		must(t, err)
		t.Cleanup(func() { must(t, end()) })
		return
	}
	for _, n := range nodes {
		must(t, n.SlowPlugin(ctx, s.plugin, s.add, s.del))
		t.Cleanup(func() { must(t, n.RestorePlugin(ctx, s.plugin)) })
	}
}

// startAndStop makes CRI-O's calls for a pod, whose ADD must take at least delay.
func (n *node) startAndStop(ctx context.Context, name string, networks []string, delay time.Duration) error {
	pod, err := n.CreatePod(ctx, metav1.NamespaceDefault, name, strings.Join(networks, ","))
	if err != nil {
		return err
	}
	sandbox, err := n.NewSandbox(ctx, pod)
	if err != nil {
		return err
	}
	start := time.Now()
	if _, err := n.CNI(nil).AddNetworkList(ctx, n.network, sandbox.Runtime()); err != nil {
		return err
	}
	took := time.Since(start)
	addresses, errKernel := n.Exec(ctx, "nsenter", "--net="+sandbox.NetNS, "ip", "-4", "-brief", "address")
	pod, errAPI := n.Client.CoreV1().Pods(pod.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err := errors.Join(errKernel, errAPI); err != nil {
		return err
	}
	status := pod.Annotations["k8s.v1.cni.cncf.io/network-status"]
	if took < delay || strings.Count(addresses, " 10.80.") != len(networks) || strings.Count(status, `"10.80.`) != len(networks) {
		return fmt.Errorf("want %d networks after at least %v; after %v the pod has\n%s%s", len(networks), delay, took, addresses, status)
	}
	deleting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = n.CNI(nil).DelNetworkList(deleting, n.network, sandbox.Runtime()) // CRI-O only logs the error
	return n.RemoveSandbox(ctx, sandbox)
}

func (n *node) leaks(ctx context.Context) error {
	networks := "*"
	if n.role == "multus" {
		networks = "rail*" // Multus 4.2.4 caches a conflist without its ranges, so even a fast DEL leaks the primary address
	}
	left, err := n.Exec(ctx, "sh", "-c", "find /var/lib/cni/networks/"+networks+" -name '10.*' -o -name 'fd00:*'; grep -l 'weft-[c]ni' /proc/[0-9]*/cmdline 2>/dev/null; true")
	if left != "" {
		return errors.New(left)
	}
	return err
}
