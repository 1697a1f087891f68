// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/ipam"
)

func withGateway(r ipam.Request) ipam.Request {
	r.Ranges[0].Gateway = netip.MustParseAddr("10.0.0.1")
	return r
}

// strand starts a pod on the first node, which then loses power. Kubernetes evicts the pod.
func (sc scene) strand(pod Reference, r ipam.Request) {
	sc.starting = true
	sc.add(sc.a, pod, r)
	sc.powerOff(sc.a)
	sc.a.Ready = false
	sc.terminate(pod, 30*time.Second)
}

func TestReplacementContestsTheAddressOnAFailedNode(t *testing.T) {
	sc := newScene(t)
	r := withGateway(asking(one, onlyAddr))
	old := sc.ownedBy(replicaSetKind, "dns")
	sc.strand(old, r)

	next := sc.add(sc.b, sc.ownedBy(replicaSetKind, "dns"), r)

	assert.Equal(t, []netip.Addr{onlyAddr}, next.results[0].Contested)
	sc.stop(next)
	holders := sc.lease(onlyAddr).Spec.Holders
	require.Len(t, holders, 1, "the address must not become free while the old pod may have it")
	assert.Equal(t, old, holders[0].Pod)
}

func TestErrorSaysWhyAnAddressCannotLeaveAFailedNode(t *testing.T) {
	fixed := func() ipam.Request { return withGateway(asking(one, onlyAddr)) }
	unprobed := fixed()
	unprobed.Probe = new(false)
	for why, c := range map[string]struct {
		kind, next string
		request    ipam.Request
	}{
		"only a Deployment's pod":   {"StatefulSet", "dns", fixed()},
		"an IPAMClaim keeps it":     {replicaSetKind, "dns", withClaim(fixed(), "kept")},
		"does not replace that one": {replicaSetKind, "other", fixed()},
		"probe is false":            {replicaSetKind, "dns", unprobed},
		"has no gateway":            {replicaSetKind, "dns", asking(one, onlyAddr)},
	} {
		t.Run(why, func(t *testing.T) {
			sc := newScene(t)
			sc.newClaim("kept")
			sc.strand(sc.ownedBy(c.kind, "dns"), c.request)

			refused := sc.wantAddError(ErrInUse, sc.b, sc.ownedBy(c.kind, c.next), c.request)

			assert.ErrorContains(t, refused.err, "on node node0, which is not ready")
			assert.ErrorContains(t, refused.err, why)
			assert.Equal(t, cause.RemedyFailedNode, cause.Of(refused.err).Remedy)
		})
	}
}

func TestPodThatKubernetesHasNotEvictedKeepsItsAddress(t *testing.T) {
	sc := newScene(t)
	sc.starting = true
	r := withGateway(asking(one, onlyAddr))
	sc.add(sc.a, sc.ownedBy(replicaSetKind, "dns"), r)
	sc.powerOff(sc.a)
	sc.a.Ready = false

	sc.wantAddError(ErrInUse, sc.b, sc.ownedBy(replicaSetKind, "dns"), r)
}

// finishPod ends a pod without deleting it, as a graceful node shutdown does.
func (sc scene) finishPod(pod Reference) {
	p := sc.pods[pod.Name]
	p.Finished = true
	sc.pods[pod.Name] = p
}

func TestFinishedPodCountsAsGoneOnlyOnANodeThatIsNotReady(t *testing.T) {
	for name, c := range map[string]struct {
		ready bool
		next  string
		want  error
	}{
		"its replacement":    {false, "dns", nil},
		"another Deployment": {false, "other", ErrInUse},
		"a ready node":       {true, "dns", ErrInUse},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.starting = true
			r := withGateway(asking(one, onlyAddr))
			old := sc.add(sc.a, sc.ownedBy(replicaSetKind, "dns"), r)
			sc.powerOff(sc.a)
			sc.a.Ready = c.ready
			sc.finishPod(old.Pod)

			next := sc.wantAddError(c.want, sc.b, sc.ownedBy(replicaSetKind, c.next), r)

			if c.want == nil {
				assert.Equal(t, []netip.Addr{onlyAddr}, next.results[0].Contested, "only a probe may give the pod the address")
			}
		})
	}
}
