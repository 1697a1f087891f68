// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/kube/kubetest"
	. "github.com/weftnet/weft/test/conformance"
)

// result is a delegate's result with one interface in the sandbox.
func result(ifName, more string) string {
	return `"result":{"cniVersion":"1.0.0","interfaces":[{"name":"` + ifName + `","mac":"02:00:00:00:00:01","sandbox":"${CNI_NETNS}"}],` + more + `}`
}

func failures() []testCase {
	failing := map[string]string{
		"default/netf": `{"cniVersion":"1.0.0","type":"netf","fail":{"ADD":{"code":11,"msg":"pool is empty","details":"10.9.0.0/24"}}}`,
		"default/netc": `{"cniVersion":"1.0.0","type":"pc"}`,
	}
	mirror := map[string]string{"kubernetes.io/config.source": "file", "kubernetes.io/config.hash": "static-1"}

	return []testCase{
		{
			number: "B36", nads: failing, networks: new("neta,netf,netc"), steps: []step{{
				verb: "ADD", code: cnierr.TryLater, words: []string{"default/netf", "pool is empty", "10.9.0.0/24"}, event: "FailedAddInterface",
				calls: []string{ok1, "pb ADD net1", "netf ADD net2", "netf DEL net2", "pb DEL net1", "pa DEL eth0"},
			}},
			multus: "answers code 999",
		},
		{
			number: "B39", only: Kubeconfig, networks: new("neta"), conf: `"timeout":"4s"`, steps: []step{{
				do: "every patch of pods/status returns 409",
				act: func(r *Rig) {
					r.API.Inject(kubetest.Fault{Verb: "patch", Resource: "pods", Status: 409})
				},
				verb: "ADD", code: cnierr.TryLater, words: []string{"pod default/pod-a", "annotation " + StatusAnnotation, "409"}, event: "FailedAddInterface",
				calls: []string{ok1, "pb ADD net1", "pb DEL net1", "pa DEL eth0"}, timesOut: true, requests: nil,
			}},
			multus: "five quick tries, then an error without rollback",
		},
		{
			number: "B39", variant: "409 three times", only: Kubeconfig, networks: new("neta"), steps: []step{{
				do: "three patches of pods/status return 409",
				act: func(r *Rig) {
					r.API.Inject(kubetest.Fault{Verb: "patch", Resource: "pods", Status: 409, Times: 3})
				},
				verb: "ADD", calls: []string{ok1, "pb ADD net1"}, status: `[{"name":"defnet","default":true},{"name":"default/neta"}]`,
				requests: &[]string{
					"get pods default/pod-a", "get network-attachment-definitions default/neta", "patch pods/status default/pod-a",
					"get pods default/pod-a", "patch pods/status default/pod-a", "get pods default/pod-a", "patch pods/status default/pod-a",
					"get pods default/pod-a", "patch pods/status default/pod-a",
				},
			}},
			multus: "the same, with five tries at most",
		},
		{
			number: "B40", noPod: true, steps: []step{{verb: "ADD", code: cnierr.TryLater, words: []string{"pod", "default/pod-a"}, calls: []string{}}},
			multus: "success with made-up addresses (0.0.0.0/0)",
		},
		{
			number: "B41", networks: new("neta"), steps: []step{{
				verb: "ADD", env: []string{"CNI_ARGS=" + Args("default", "pod-a", "uid-2")}, code: cnierr.TryLater, words: []string{"uid-1", "uid-2"}, calls: []string{},
				requests: &[]string{"get pods default/pod-a", "get pods default/pod-a"},
			}},
		},
		{
			number: "B41", variant: "mirror pod", networks: new("neta"), notes: mirror, steps: []step{{
				verb: "ADD", env: []string{"CNI_ARGS=" + Args("default", "pod-a", "static-1")}, calls: []string{ok1, "pb ADD net1"},
			}},
		},
		{
			number: "B41", variant: "another mirror pod", networks: new("neta"), notes: mirror, steps: []step{{
				verb: "ADD", env: []string{"CNI_ARGS=" + Args("default", "pod-a", "static-2")}, code: cnierr.TryLater, words: []string{"static-2"}, calls: []string{},
				requests: &[]string{"get pods default/pod-a", "get pods default/pod-a"},
			}},
			multus: "accepts any UID for a static pod",
		},
		{
			number: "B42",
			conf: `"delegates":[{"cniVersion":"0.3.1","name":"defnet","type":"pa","result":{"cniVersion":"0.3.1",` +
				`"interfaces":[{"name":"eth0","sandbox":"$DIR/netns"}],"ips":[{"version":"4","address":"10.1.0.2/24","interface":0}]}}]`,
			steps: []step{{
				verb: "ADD", calls: []string{ok1},
				prints: `{"cniVersion":"1.0.0","interfaces":[{"name":"eth0","sandbox":"$DIR/netns"}],"ips":[{"address":"10.1.0.2/24","interface":0}]}`,
				status: `[{"name":"defnet","interface":"eth0","ips":["10.1.0.2"],"default":true}]`,
			}},
			multus: "thin: prints version 0.3.1",
		},
		{
			number: "B43", only: Kubeconfig,
			conf: `"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa","result":{"cniVersion":"1.0.0",` +
				`"interfaces":[{"name":"eth0","sandbox":"${CNI_NETNS}"},{"name":"eth1","sandbox":"${CNI_NETNS}"}],` +
				`"ips":[{"address":"10.1.0.2/24","interface":0},{"address":"10.3.0.2/24","gateway":"10.3.0.1","interface":1}]}}]`,
			steps: []step{{
				verb: "ADD", calls: []string{ok1},
				status: `[{"name":"defnet","interface":"eth0","ips":["10.1.0.2"]},{"name":"defnet","interface":"eth1","ips":["10.3.0.2"],"default":true}]`,
			}},
		},
		{
			number: "B45", only: Kubeconfig, nads: map[string]string{"default/neta": `{"cniVersion":"1.0.0","type":"pb","resultRaw":"{}"}`}, networks: new("neta"),
			steps:  []step{{verb: "ADD", calls: []string{ok1, "pb ADD net1"}, status: `[{"name":"defnet","default":true},{"name":"default/neta"}]`}},
			multus: "no entry",
		},
		{
			number: "B47", only: Kubeconfig, name: "kube-system", networks: new("neta"),
			steps:  []step{{verb: "ADD", calls: []string{ok1, "pb ADD net1"}, status: `[{"name":"defnet","default":true},{"name":"default/neta"}]`}},
			multus: "writes no status",
		},
	}
}
