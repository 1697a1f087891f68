// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

func TestRefusalNamesTheSandboxThatHasTheAddress(t *testing.T) {
	for name, c := range map[string]struct {
		request ipam.Request
		refusal error
	}{
		"full range": {one, ErrFull},
		"requested":  {asking(pair, onlyAddr), ErrInUse},
		"sticky":     {sticky(sparse), ErrInUse},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			pod := sc.replica("web-0")
			first := sc.add(sc.a, pod, c.request)

			second := sc.wantAddError(c.refusal, sc.a, pod, c.request)

			blockers := ipam.BlockersOf(second.err)
			require.Len(t, blockers, 1)
			assert.Equal(t, first.Container, blockers[0].Container)
			assert.Equal(t, pod.Name, blockers[0].PodName)
			assert.Equal(t, first.addrs[0], blockers[0].Address)
		})
	}
}

// weft-cni would disconnect a blocker, and the pod would still not get the address.
func TestRefusalNamesNoSandboxWhoseEndWouldNotHelp(t *testing.T) {
	requested := asking(pair, onlyAddr)
	for name, refuse := range map[string]func(sc scene, pod Reference) *sandbox{
		"it runs on another node": func(sc scene, pod Reference) *sandbox {
			sc.add(sc.b, sc.barePod(), requested)
			return sc.wantAddError(ErrInUse, sc.a, pod, requested)
		},
		"the journal has a new ID": func(sc scene, pod Reference) *sandbox {
			sc.add(sc.a, pod, one)
			sc.a.journal = sc.id()
			return sc.wantAddError(ErrFull, sc.a, pod, one)
		},
		"another pod's claim keeps the requested address": func(sc scene, pod Reference) *sandbox {
			sc.add(sc.a, sc.replica("db-0"), sticky(one))
			return sc.wantAddError(ErrInUse, sc.a, pod, requested)
		},
		"a claim keeps the range's only address": func(sc scene, pod Reference) *sandbox {
			sc.add(sc.a, sc.replica("db-0"), sticky(one))
			return sc.wantAddError(ErrFull, sc.a, pod, one)
		},
		"a migration's target holds the address too": func(sc scene, _ Reference) *sandbox {
			r := withClaim(one, "vm")
			sc.newClaim("vm")
			sc.add(sc.a, sc.launcher("vmi"), r)
			sc.add(sc.b, sc.launcher("vmi"), r)
			return sc.wantAddError(ErrInUse, sc.a, sc.launcher("restarted"), r)
		},
		"it has an address of another range": func(sc scene, pod Reference) *sandbox {
			sc.add(sc.a, pod, request("10.200.0.1-10.200.0.1/24"))
			sc.add(sc.b, sc.barePod(), one)
			return sc.wantAddError(ErrFull, sc.a, pod, one)
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)

			refused := refuse(sc, sc.barePod())

			assert.Empty(t, ipam.BlockersOf(refused.err))
		})
	}
}

func TestReleaseUnusedOfKeepsTheAddressOfARunningSandbox(t *testing.T) {
	sc := newScene(t)
	running := sc.add(sc.a, sc.barePod(), one)

	require.NoError(t, sc.call(func(ctx context.Context) error {
		sc.a.agent.ReleaseUnusedOf(ctx, []string{running.Container})
		return nil
	}))

	sc.wantLeasesAfter(0, 1)
}
