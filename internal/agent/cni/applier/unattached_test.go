// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/cni/applier"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/journal"
)

func TestPodWithoutRecord(t *testing.T) {
	early := applier.UnreportedPod{Namespace: "ns", Name: "early", UID: "e", RuntimeUID: "e"}
	ownPrimary, static := early, early
	ownPrimary.OwnPrimary = true
	static.RuntimeUID = "u" // the runner has a record of UID u

	for name, tt := range map[string]struct {
		pod             applier.UnreportedPod
		disabled, dead  bool
		answer          apply.Response
		err             error
		requests, count int
		event           string
	}{
		"is adopted":                    {pod: early, answer: apply.Response{Outcome: apply.Done}, requests: 2, count: 1, event: "attaching them now"},
		"was attached by Multus":        {pod: early, answer: apply.Response{Outcome: apply.Kept}, requests: 1},
		"cannot be found":               {pod: early, answer: apply.Response{Outcome: apply.Unsure, Reason: "no cache"}, requests: 2, count: 1, event: "no cache"},
		"weft-cni fails":                {pod: early, err: errors.New("disk full"), requests: 2, count: 1, event: "disk full"},
		"hot-plug is disabled":          {pod: early, disabled: true, count: 1, event: "upkeep.hotPlug"},
		"wants another primary":         {pod: ownPrimary, count: 1, event: "Recreate the pod."},
		"has a record as a static pod":  {pod: static},
		"has a record of the last boot": {pod: static, dead: true, disabled: true, count: 1, event: "Recreate the pod"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunner("neta")
				r.sandbox.Dead = tt.dead
				r.answer = func() (apply.Response, error) { return tt.answer, tt.err }

				a := applier.New(applier.Options{
					Runner:         r,
					Records:        r,
					DisableHotPlug: tt.disabled,
					Requested:      func(planner.PodRef) (applier.Request, bool) { return applier.Request{}, false },
					Unreported:     func() []applier.UnreportedPod { return []applier.UnreportedPod{tt.pod} },
					Emit:           func(_ planner.PodRef, e planner.Event) { r.events = append(r.events, e.Reason+": "+e.Message) },
				}, slog.New(slog.DiscardHandler))
				ctx, cancel := context.WithTimeout(t.Context(), 35*time.Second) // attempts after 10 and 20 seconds
				defer cancel()

				if err := a.RunHotPlug(ctx); err != nil {
					t.Fatal(err)
				}
				if len(r.requests) != tt.requests || a.UnattachedPods() != tt.count {
					t.Errorf("requests %q and %d unattached pods, want %d and %d", r.requests, a.UnattachedPods(), tt.requests, tt.count)
				}
				if len(r.events) != tt.count || !strings.Contains(strings.Join(r.events, ""), tt.event) {
					t.Errorf("events %q, want %d with %q", r.events, tt.count, tt.event)
				}
			})
		})
	}
}

func TestPodIsReplacedOnlyIfNothingAttachesIt(t *testing.T) {
	const deletedEvent = "Weft has deleted it"
	for name, c := range map[string]struct {
		ownPrimary, disabled bool
		outcome              apply.Outcome // of hot-plug
		deleted              bool
		obstacle             error
		asked                bool
		event                string
	}{
		"hot-plug attaches it":     {outcome: apply.Done, event: "attaching them now"},
		"Multus attached it":       {outcome: apply.Kept},
		"hot-plug cannot find it":  {outcome: apply.Unsure, deleted: true, asked: true, event: deletedEvent},
		"hot-plug is disabled":     {disabled: true, deleted: true, asked: true, event: deletedEvent},
		"it wants another primary": {ownPrimary: true, deleted: true, asked: true, event: deletedEvent},
		"it must stay":             {disabled: true, obstacle: errors.New("a cordon"), asked: true, event: "has not deleted it: a cordon"},
		"it is never deleted":      {disabled: true, asked: true, event: "or enable cni.hotPlug"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pod := applier.UnreportedPod{Namespace: "ns", Name: "early", UID: "e", RuntimeUID: "e", OwnPrimary: c.ownPrimary}
				r := newRunner("neta")
				r.answer = func() (apply.Response, error) { return apply.Response{Outcome: c.outcome}, nil }
				asked, event := false, ""
				a := applier.New(applier.Options{
					Runner:         r,
					Records:        r,
					DisableHotPlug: c.disabled,
					Requested:      func(planner.PodRef) (applier.Request, bool) { return applier.Request{}, false },
					Unreported:     func() []applier.UnreportedPod { return []applier.UnreportedPod{pod} },
					Emit:           func(_ planner.PodRef, e planner.Event) { event = e.Message },
					Replace: func(context.Context, planner.PodRef) (bool, error) {
						asked = true
						return c.deleted, c.obstacle
					},
				}, slog.New(slog.DiscardHandler))
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				defer cancel()

				require.NoError(t, a.RunHotPlug(ctx))

				assert.Equal(t, c.asked, asked, "whether Replace was called")
				assert.Contains(t, event, c.event)
			})
		})
	}
}

// CRI-O sends Weft no DEL for an adopted sandbox, so its cleanup cannot be optional.
func TestAdoptedSandboxIsAlwaysCleanedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodMissing, false, "a-eth0", "b-eth0")
		n.records["a-eth0"].Body.Adopted = true
		a := applier.New(applier.Options{Runner: n, Records: n, PodState: n.knows, CleanOnlyAdopted: true}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := a.RunCleanup(ctx); err != nil {
			t.Fatal(err)
		}
		if len(n.requests) != 1 || !strings.HasPrefix(n.requests[0], "a-eth0") {
			t.Errorf("requests %q, want one for a-eth0", n.requests)
		}
	})
}

// If a reboot deletes the conflist, the runtime removes the old sandboxes and starts new ones without Weft.
func TestEarlierBootIsCleanedUpOnceAPodWasAdopted(t *testing.T) {
	for adopted, want := range map[bool][]journal.Key{true: {"w-eth0"}, false: {"a-eth0", "w-eth0"}} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(applier.PodUnknown, true, "a-eth0")
			n.records["w-eth0"].Body.Adopted = adopted
			a := applier.New(applier.Options{Runner: n, Records: n, PodState: n.knows, CleanOnlyAdopted: true}, slog.New(slog.DiscardHandler))
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()

			if err := a.RunCleanup(ctx); err != nil {
				t.Fatal(err)
			}

			if got := slices.Sorted(maps.Keys(n.records)); !slices.Equal(got, want) {
				t.Errorf("with Adopted=%t, the records %q are left, want %q", adopted, got, want)
			}
		})
	}
}
