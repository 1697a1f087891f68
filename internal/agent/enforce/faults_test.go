// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestSelectedLinkThatNoFilterCanSeeIsRefused(t *testing.T) {
	const lan = "default/lan"
	for name, c := range map[string]struct {
		attachment   attachment
		runtimeClass string
		want         string // in the error; empty for none
	}{
		"macvlan":                           {attachment: attached(lan, "net1")},
		"a link that the record omits":      {attachment: planned(lan, "net1").done("")},
		"a link that the plugin has named":  {attachment: planned(lan, "net7").done("", "net1")},
		"a link that does not exist yet":    {attachment: planned(lan, "net7")},
		"macvtap that no policy selects":    {attachment: planned("default/other", "net1").done("macvtap")},
		"a runtime that shares the kernel":  {attachment: attached(lan, "net1"), runtimeClass: "crun"},
		"macvtap":                           {attachment: planned(lan, "net1").done("macvtap"), want: "as with VFIO, macvtap"},
		"ipvtap":                            {attachment: planned(lan, "net1").done("ipvtap"), want: "as with VFIO, macvtap"},
		"a device without a link":           {attachment: planned(lan, "net7").done("", "net7"), want: "as with VFIO, macvtap"},
		"a runtime that has its own kernel": {attachment: attached(lan, "net1"), runtimeClass: "kata-qemu", want: "RuntimeClass kata-qemu"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newNode(t).newPod("a")
			p.change(func(pod *corev1.Pod) { pod.Spec.RuntimeClassName = &c.runtimeClass })
			p.record(record.Body{}, c.attachment)
			p.putPolicy("deny", "lan", denyAll)

			err := p.start().Ensure(t.Context(), p.key())

			if c.want == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.want)
			}
		})
	}
}

// The ADD's own error tells the user, and the pod does not run.
func TestRefusedADDIsNoFaultOfARunningPod(t *testing.T) {
	p := newNode(t).newPod("a")
	p.begin(record.Body{}, planned("default/lan", "net1").done("macvtap"))
	p.putPolicy("deny", "lan", denyAll)
	a := p.start()

	require.Error(t, a.Ensure(t.Context(), p.key()))

	assert.Empty(t, a.Faults())
}

func (n *node) awaitWarning(text string) {
	n.t.Helper()
	eventually.True(n.t, "an event with "+text, func() bool {
		return slices.ContainsFunc(n.server.Events("default"), func(e kubetest.Event) bool {
			return e.Reason == enforce.ReasonNotEnforced && strings.Contains(e.Message, text)
		})
	})
}

func TestFaultEndsWithItsPod(t *testing.T) {
	for name, end := range map[string]func(*pod){
		"it has finished":     func(p *pod) { p.change(func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodFailed }) },
		"it is being deleted": func(p *pod) { p.change(func(pod *corev1.Pod) { pod.DeletionTimestamp = new(metav1.Now()) }) },
		"it is deleted":       func(p *pod) { p.server.Delete("pods", "default", "a") },
	} {
		t.Run(name, func(t *testing.T) {
			p := newNode(t).newPod("a")
			p.record(record.Body{}, planned("default/lan", "net1").done("macvtap"))
			p.putPolicy("deny", "lan", denyAll)
			a := p.start()
			p.awaitWarning("bypasses the pod's kernel")
			require.Len(t, a.Faults(), 1)

			end(p)

			eventually.True(t, "the fault to end", func() bool { return len(a.Faults()) == 0 })
		})
	}
}

// The namespace of a pod that has just ended is gone before the pod's status says so.
func TestFaultThatMayPassIsNotReportedAtOnce(t *testing.T) {
	t.Parallel() // the fault is reported only after five seconds
	p := newNode(t).newPod("a")
	p.record(record.Body{NetnsID: "4:1"}, attached("default/lan", "net1"))
	p.putPolicy("deny", "lan", denyAll)
	started := time.Now()
	a := p.start()

	require.Error(t, a.Ensure(t.Context(), p.key()), "the path is that of another namespace")
	eventually.True(t, "a fault", func() bool { return len(a.Faults()) > 0 })

	assert.GreaterOrEqual(t, time.Since(started), 5*time.Second)
	assert.Empty(t, p.filtered(), "the other namespace must get no filter")
}
