// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/kube/informers"
)

// A second pod using a claim is refused. The pod is looked up once, and only if another pod holds a
// claim.
func TestClaimConflict(t *testing.T) {
	claims := []byte(`{"metadata":{"name":"web"},"spec":{"resourceClaims":[{"name":"net","resourceClaimName":"net"}]}}`)
	both := []byte(`{"metadata":{"namespace":"default","name":"web"},"spec":{"resourceClaims":[{"name":"tmp","resourceClaimTemplateName":"t"},{"name":"net","resourceClaimName":"net"}]}}`)
	made := []byte(`{"metadata":{"namespace":"default","name":"web"},"spec":{"resourceClaims":[{"name":"tmp","resourceClaimTemplateName":"t"}]},"status":{"resourceClaimStatuses":[{"name":"tmp","resourceClaimName":"web-tmp"}]}}`)
	const held = "claim default/net is in use by the pod with UID u2"
	of := func(pod types.UID, claim string) device.Allocation {
		return device.Allocation{PodUID: pod, Claim: types.NamespacedName{Namespace: "default", Name: claim}}
	}

	for _, c := range []struct {
		name     string
		prepared []device.Allocation
		pod      *informers.Pod
		lookups  int
		refused  string
	}{
		{name: "nothing is prepared", pod: &informers.Pod{Namespace: "default", Claims: claims}},
		{name: "its own alone", prepared: []device.Allocation{of("u1", "net"), of("u1", "other")}, pod: &informers.Pod{Namespace: "default", Claims: claims}},
		{name: "of pods that share", prepared: []device.Allocation{of("", "net")}, pod: &informers.Pod{Namespace: "default", Claims: claims}},
		{name: "it claims nothing", prepared: []device.Allocation{of("u2", "net")}, pod: &informers.Pod{Namespace: "default"}, lookups: 1},
		{name: "it claims another", prepared: []device.Allocation{of("u2", "other")}, pod: &informers.Pod{Namespace: "default", Claims: claims}, lookups: 1},
		{name: "of another namespace", prepared: []device.Allocation{of("u2", "net")}, pod: &informers.Pod{Namespace: "else", Claims: claims}, lookups: 1},
		{name: "another pod has it", prepared: []device.Allocation{of("u2", "net")}, pod: &informers.Pod{Namespace: "default", Claims: claims}, lookups: 1, refused: held},
		{name: "held by another pod, and the template's claim is not created yet", prepared: []device.Allocation{of("u2", "net")}, pod: &informers.Pod{Namespace: "default", Claims: both}, lookups: 1, refused: held},
		{name: "the template's claim is not created yet", prepared: []device.Allocation{of("u2", "other")}, pod: &informers.Pod{Namespace: "default", Claims: both}, lookups: 1, refused: "a claim of the pod is not in the agent's cache yet: pod default/web: spec.resourceClaims[0]"},
		{name: "another pod has the template's", prepared: []device.Allocation{of("u2", "web-tmp")}, pod: &informers.Pod{Namespace: "default", Claims: made}, lookups: 1, refused: "claim default/web-tmp is in use by the pod with UID u2"},
		{name: "claims of another namespace", prepared: []device.Allocation{of("u2", "net")}, pod: &informers.Pod{Namespace: "else", Claims: both}, lookups: 1},
		{name: "not known", prepared: []device.Allocation{of("u2", "net")}, lookups: 1, refused: "the pod is not in the agent's cache yet"},
	} {
		t.Run(c.name, func(t *testing.T) {
			lookups := 0
			err := claimConflict(c.prepared, func(uid string) (*informers.Pod, bool) {
				lookups++
				return c.pod, c.pod != nil && uid == "u1"
			}, "u1")
			if lookups != c.lookups {
				t.Errorf("%d pod lookups, want %d", lookups, c.lookups)
			}
			if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("error is %v", err)
			}
		})
	}
}

// A hook waits a limited time for a lagging cache and then refuses. Static pods, running pods and pods
// that start before the first sync are admitted.
func TestRetryUntilCached(t *testing.T) {
	held := errors.New("held")

	for _, c := range []struct {
		name    string
		sandbox handover.Sandbox
		behind  error // at first
		until   time.Duration
		then    error
		partial bool // caches
		want    error
		after   time.Duration
	}{
		{name: "not held"},
		{name: "held", then: held, want: held},
		{name: "seen in time", behind: errPodNotCached, until: 300 * time.Millisecond, after: 300 * time.Millisecond},
		{name: "seen in time, held", behind: errClaimNotCached, until: 300 * time.Millisecond, then: held, want: held, after: 300 * time.Millisecond},
		{name: "pod never seen", behind: errPodNotCached, until: time.Hour, want: errPodNotCached, after: cacheWait},
		{name: "claim never seen", behind: errClaimNotCached, until: time.Hour, want: errClaimNotCached, after: cacheWait},
		{name: "static", sandbox: handover.Sandbox{Static: true}, behind: errPodNotCached, until: time.Hour},
		{name: "it runs", sandbox: handover.Sandbox{Yields: true}, behind: errPodNotCached, until: time.Hour},
		{name: "it runs, with a claim", sandbox: handover.Sandbox{Yields: true}, behind: errClaimNotCached, until: time.Hour, want: errClaimNotCached, after: cacheWait},
		{name: "caches are not complete", behind: errPodNotCached, until: time.Hour, partial: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				err := retryUntilCached(t.Context(), c.sandbox, func() error {
					if time.Since(start) < c.until {
						return fmt.Errorf("behind: %w", c.behind)
					}
					return c.then
				}, func() bool { return !c.partial })
				took := time.Since(start)
				assert.ErrorIs(t, err, c.want)
				assert.GreaterOrEqual(t, took, c.after)
				assert.LessOrEqual(t, took, c.after+2*cachePoll)
			})
		})
	}
}

func TestShareable(t *testing.T) {
	claim := types.NamespacedName{Namespace: "a", Name: "c"}
	rows := []device.Allocation{{Claim: claim}, {Claim: claim, PreparedDevice: sriov.Device{Driver: "vfio-pci"}}, {Claim: claim, Unrestored: true}}
	for want, s := range []handover.Sandbox{
		{ID: "other namespace", Namespace: "/run/netns/x", PodNamespace: "b"},
		{ID: "hostNetwork", PodNamespace: "a"},
		{ID: "same namespace", Namespace: "/run/netns/x", PodNamespace: "a"},
	} {
		if got := shareable(slices.Clone(rows), s); len(got) != want {
			t.Errorf("%s: got %d allocations, want %d", s.ID, len(got), want)
		}
	}
}
