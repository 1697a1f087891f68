// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/vmistatus"
)

func TestMergeKeepsPodStatus(t *testing.T) {
	listed := &vmistatus.MultusReport{Names: []string{"red"}}
	unlisted := &vmistatus.MultusReport{}
	unreadable := &vmistatus.MultusReport{Err: errors.New("torn")}

	for name, c := range map[string]struct {
		network  string
		before   string
		pod      *vmistatus.MultusReport
		inDomain bool
		want     []string // the infoSource of each entry
	}{
		"an attached network":      {network: "multus", before: inMultusAndPod, pod: listed, inDomain: true, want: []string{"domain, multus-status, pod-status"}},
		"without the pod":          {network: "multus", before: inMultusAndPod, inDomain: true, want: []string{"domain, multus-status, pod-status"}},
		"an unreadable annotation": {network: "multus", before: inMultusAndPod, pod: unreadable, want: []string{inMultusAndPod}},
		"a KubeVirt that omits it": {network: "multus", before: inMultus, pod: listed, inDomain: true, want: []string{"domain, multus-status"}},
		"a detached network":       {network: "multus", before: inMultusAndPod, pod: unlisted, inDomain: true, want: []string{inDomain}},
		"an unplugged network":     {network: "multus", before: inMultusAndPod, pod: unlisted},
		"a claim":                  {network: "claim", before: inPod, pod: unlisted, inDomain: true, want: []string{"domain, pod-status"}},
		"a claim that has no NIC":  {network: "claim", before: inPod, pod: unlisted, want: []string{inPod}},
	} {
		t.Run(name, func(t *testing.T) {
			in := vmistatus.Input{Domain: &vmistatus.Domain{}, Previous: []entry{bare("red", c.before, "")}, Multus: c.pod}
			in.Interfaces, in.Networks = specs([]spec{{name: "red", binding: "bridge", network: c.network}})
			if c.inDomain {
				in.Domain = nics(domainNIC("red", mac1))
			}

			var got []string
			for _, e := range vmistatus.Merge(in).Interfaces {
				got = append(got, e.InfoSource)
			}
			assert.Equal(t, c.want, got)
		})
	}
}
