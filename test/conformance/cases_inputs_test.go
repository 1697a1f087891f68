// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"github.com/weftnet/weft/internal/cni/cnierr"
	. "github.com/weftnet/weft/test/conformance"
)

// oddInputs covers annotations, NADs and files that are empty or contradict themselves.
func oddInputs() []testCase {
	cached := func(text string) testCase {
		return testCase{
			variant: "scratch file " + text, noPod: true, only: Manifests, files: map[string]string{"multus/cid1": text},
			steps: []step{{verb: "DEL", calls: []string{"pa DEL eth0"}}}, multus: "panics, exit status 2",
		}
	}
	return []testCase{
		{variant: "[null]", networks: new("[null]"), steps: []step{withEvent(refused(networks + "[0]"))}, multus: "panics, exit status 2"},
		{
			variant: "null", networks: new("null"), nads: map[string]string{"default/null": `{"cniVersion":"1.0.0","type":"pc"}`},
			steps: []step{{verb: "ADD", calls: []string{ok1, "pc ADD net1"}, warn: "null is read as the name", event: "QuestionableNetworks"}},
		},
		{variant: "[]", networks: new("[]"), steps: []step{add(ok1)}},
		{
			variant: "no plugins", networks: new("neta"), nads: map[string]string{"default/neta": `{"cniVersion":"1.0.0","plugins":[]}`},
			steps: []step{withEvent(refused("NetworkAttachmentDefinition default/neta", "spec.config plugins", "is empty"))}, multus: "panics",
		},
		{variant: "automatic name", networks: new("neta@net2,neta"), steps: []step{withEvent(refused(networks+"[1]", `"net2"`, networks+"[0]"))}, multus: "gives net2 to both"},
		{variant: "NAD missing", networks: new("gone"), steps: []step{{verb: "ADD", code: cnierr.Config, words: []string{networks + "[0]", `"default/gone"`, "does not exist"}, calls: []string{}, event: "NoNetworkFound"}}},
		{
			variant: "type and plugins", networks: new("neta"), nads: map[string]string{"default/neta": `{"cniVersion":"1.0.0","type":"pb","plugins":[{"type":"pc"}]}`},
			steps: []step{{verb: "ADD", calls: []string{ok1, "pb ADD net1"}, warn: "plugins: is ignored"}}, multus: "the same, without a warning",
		},
		cached("[]"), cached("null"),
	}
}
