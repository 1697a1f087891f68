// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubepods_test

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/agent/cni/kubepods"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/wake"
)

func TestUnreportedListsPodsThatNoOneAttached(t *testing.T) {
	const networks, running = "k8s.v1.cni.cncf.io/networks: data", "podIP: 10.1.0.5"
	status := func(ip string) string {
		return fmt.Sprintf(`%s, k8s.v1.cni.cncf.io/network-status: '[{"name":"pods","ips":[%q],"default":true}]'`, networks, ip)
	}

	server := kubetest.New(t)
	for name, pod := range map[string]struct{ annotations, spec, status string }{
		"early":        {networks, "", running},
		"old-status":   {status("10.1.0.50"), "", running},
		"own-primary":  {"v1.multus-cni.io/default-network: data", "", running},
		"multus":       {status("10.1.0.5"), "", running},
		"plain":        {"", "", running},
		"empty-list":   {"k8s.v1.cni.cncf.io/networks: '[]'", "", running},
		"pending":      {networks, "", ""},
		"host-network": {networks, "hostNetwork: true", running},
		"finished":     {networks, "", running + ", phase: Succeeded"},
		"no-sandbox":   {networks, "", running + ", conditions: [{type: PodReadyToStartContainers, status: 'False'}]"},
	} {
		server.Apply(fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, annotations: {%s}}\nspec: {nodeName: n1, %s}\nstatus: {%s}",
			name, pod.annotations, pod.spec, pod.status))
	}

	cluster, err := informers.New(informers.Config{NodeName: "n1", Kubeconfig: server.Kubeconfig(nil)}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		if err := cluster.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	eventually.True(t, "the caches to sync", func() bool { return wake.Closed(cluster.Synced()) })

	ownPrimary := map[string]bool{}
	for _, pod := range (kubepods.Pods{Cluster: cluster}).Unreported() {
		ownPrimary[pod.Name] = pod.OwnPrimary
	}
	if d := cmp.Diff(map[string]bool{"early": false, "old-status": false, "own-primary": true}, ownPrimary); d != "" {
		t.Errorf("pods and their OwnPrimary (-want +got):\n%s", d)
	}
}
