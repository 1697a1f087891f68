// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/weftnet/weft/internal/kube/kubetest"
	. "github.com/weftnet/weft/test/conformance"
)

func deletions() []testCase {
	full := []string{"pb DEL net1", "pa DEL eth0"}
	none := &[]string{}
	twoCases := []testCase{
		{number: "B52", networks: new("neta"), steps: []step{
			add(ok1, "pb ADD net1"),
			{verb: "DEL", calls: full},
			{do: "the same again", verb: "DEL", calls: []string{"pa DEL eth0"}},
			{do: "the pod is deleted", act: deletePod, verb: "DEL", calls: []string{"pa DEL eth0"}},
		}},
		{
			number: "B54", noPod: true, steps: []step{{verb: "DEL", calls: []string{"pa DEL eth0"}}},
			multus: "calls no plugin",
		},
	}

	return append(twoCases, []testCase{
		{
			number: "B55", only: Kubeconfig, networks: new("neta"), steps: []step{add(ok1, "pb ADD net1"), {
				do: "the kubeconfig is removed", act: func(r *Rig) {
					var path string
					if err := json.Unmarshal(r.Conf["kubeconfig"], &path); err != nil {
						r.T.Fatal(err)
					}
					if err := os.Remove(path); err != nil {
						r.T.Fatal(err)
					}
				},
				verb: "DEL", calls: full,
			}},
			multus: "fails before it reads its cache",
		},
		{
			number: "B56", only: Kubeconfig, networks: new("neta"), steps: []step{add(ok1, "pb ADD net1"), {
				do: "the API server hangs", act: func(r *Rig) { r.API.Inject(kubetest.Fault{Hang: true}) },
				verb: "DEL", calls: full, requests: nil, also: noRequests,
			}},
			multus: "waits 2.7 s for the pod",
		},
		{
			number: "B58", networks: new("neta"), steps: []step{add(ok1, "pb ADD net1"), {
				do: "the configuration changes to an agent that is not there",
				act: func(r *Rig) {
					r.Set(`{"manifests":null,"kubeconfig":null,"agentSocket":"$DIR/no.sock"}`)
				},
				verb: "DEL", calls: full,
			}},
			multus: "thick: answers success and does nothing",
		},
		{number: "B59", networks: new("neta"), steps: []step{add(ok1, "pb ADD net1"), {
			verb: "DEL", env: []string{"CNI_NETNS="}, calls: full,
		}}},
		{number: "B59", variant: "path gone", networks: new("neta"), steps: []step{add(ok1, "pb ADD net1"), {
			do: "the namespace is removed", act: func(r *Rig) {
				if err := os.Remove(r.Netns); err != nil {
					r.T.Fatal(err)
				}
			},
			verb: "DEL", calls: full, gets: map[string]string{"pb DEL net1 CNI_NETNS": ""}, requests: none,
		}}},
	}...)
}

func noRequests(t *testing.T, _ *Rig, o Outcome) {
	t.Helper()
	if len(o.Requests) > 0 {
		t.Errorf("requests %q", o.Requests)
	}
}

func deletePod(r *Rig) {
	if r.API != nil {
		r.API.Delete("pods", "default", "pod-a")
		return
	}
	if err := os.Remove(r.At("manifests/pod-default-pod-a.json")); err != nil {
		r.T.Fatal(err)
	}
}
