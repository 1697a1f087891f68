// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apply_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
)

// attachments parses words of the form NETWORK@INTERFACE[=DEVICE].
func attachments(text string) (all []plan.Attachment) {
	for word := range strings.FieldsSeq(text) {
		word, device, _ := strings.Cut(word, "=")
		network, name, _ := strings.Cut(word, "@")
		all = append(all, plan.Attachment{Network: network, IfName: name, Asked: name, Selected: true, DeviceID: device})
	}
	return all
}

func TestLauncherKeepsWhatItsGuestUses(t *testing.T) {
	const vf = "=0000:65:00.2"
	for _, c := range []struct{ has, asks, want string }{
		{"old@a", "new@a", "attach [] detach []"},
		{"old@a", "new@a extra@b", "attach [extra@b] detach []"},
		{"old@a extra@b", "new@a", "attach [] detach [extra@b]"},
		{"red@a blue@b", "blue@a red@b", "attach [] detach []"},
		{"old@a", "new@a old@b", "attach [old@b] detach []"},
		{"old@a" + vf, "extra@b", "attach [extra@b] detach []"},
		{"old@a" + vf, "new@a" + vf + " extra@b", "attach [extra@b] detach []"},
		{"old@a" + vf, "new@b" + vf, "which the running VM keeps for network old"},
	} {
		s := &record.Sandbox{}
		p := &plan.Plan{Attachments: attachments(c.asks)}
		for _, a := range attachments(c.has) {
			s.Attachments = append(s.Attachments, record.Attachment{Attachment: a, Attempted: true, Done: true})
		}

		err := apply.KeepForGuest(s, p)
		d := apply.Difference(s, p)

		names := func(items []int) (all []string) {
			for _, i := range items {
				all = append(all, d.All[i].Network+"@"+d.All[i].IfName)
			}
			return all
		}
		got := fmt.Sprintf("attach %v detach %v", names(d.Attach), names(d.Detach))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || len(d.Changed) > 0 {
			t.Errorf("from %s to %s: got %s and the warnings %q, want %s", c.has, c.asks, got, d.Changed, c.want)
		}
	}
}
