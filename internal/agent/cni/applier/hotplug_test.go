// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/agent/cni/applier"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
)

// runner fakes one running pod attached to ns/neta, and the Runner.
type runner struct {
	begin              time.Time
	disabled, launcher bool

	mu         sync.Mutex // guards the fields below
	sandbox    *recordwatch.Sandbox
	others     []*recordwatch.Sandbox
	annotation string
	ends       bool // the pod has ended, or is about to
	answer     func() (apply.Response, error)
	requests   []string // task and time
	flushed    []string // the requests before the last Flush
	events     []string // reason and message
}

func newRunner(annotation string) *runner {
	return &runner{
		annotation: annotation,
		answer:     func() (apply.Response, error) { return apply.Response{Outcome: apply.Done}, nil },
		sandbox: &recordwatch.Sandbox{
			Sandbox: &record.Sandbox{
				Key:      "c-eth0",
				Finished: true,
				Body:     record.Body{Host: "host"},
				Attachments: []record.Attachment{
					{Network: "pods", IfName: "eth0", Default: true, Attempted: true, Done: true},
					{Network: "ns/neta", IfName: "net1", Selected: true, Attempted: true, Done: true},
				},
			},
			PodNamespace: "ns",
			PodName:      "p",
			PodUID:       "u",
			Begun:        time.Unix(1, 0),
		},
	}
}

func (r *runner) Synced() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

func (r *runner) Flush(context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flushed = slices.Clone(r.requests)
}

func (r *runner) Sandboxes() []*recordwatch.Sandbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*recordwatch.Sandbox{r.sandbox}, r.others...)
}

func (r *runner) Do(_ context.Context, host string, req apply.Request) (apply.Response, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := string(req.Task) + " " + time.Since(r.begin).String()
	if host != "host" || req.Key != "c-eth0" || !req.Begun.Equal(time.Unix(1, 0)) {
		at += " of another"
	}
	r.requests = append(r.requests, at)
	return r.answer()
}

// has replaces the secondary attachments with pairs of network and requested interface.
func (r *runner) has(pairs ...string) {
	now := *r.sandbox
	inner := *now.Sandbox
	now.Sandbox = &inner
	inner.Attachments = inner.Attachments[:1:1]
	for i := 0; i < len(pairs); i += 2 {
		inner.Attachments = append(inner.Attachments, record.Attachment{
			Network: pairs[i], Asked: pairs[i+1], Selected: true,
			Attempted: true,
			Done:      true,
		})
	}
	r.sandbox = &now
}

func (r *runner) ask(networks string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.annotation = networks
}

// follow runs hot-plug and calls the steps at intervals of d.
func (r *runner) follow(t *testing.T, d time.Duration, steps ...func(*applier.Applier)) map[string]uint64 {
	t.Helper()
	r.begin = time.Now()
	a := applier.New(applier.Options{
		Runner:         r,
		Records:        r,
		DisableHotPlug: r.disabled,
		Requested: func(ref planner.PodRef) (applier.Request, bool) {
			r.mu.Lock()
			defer r.mu.Unlock()
			return applier.Request{Networks: r.annotation, Launcher: r.launcher}, !r.ends && ref == planner.PodRef{Namespace: "ns", Name: "p", UID: "u"}
		},
		Emit: func(_ planner.PodRef, e planner.Event) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.events = append(r.events, e.Reason+": "+e.Message)
		},
	}, slog.New(slog.DiscardHandler))

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := a.RunHotPlug(ctx); err != nil {
			t.Error(err)
		}
	})

	for _, step := range steps {
		time.Sleep(d)
		step(a)
	}
	time.Sleep(d)

	cancel()
	wg.Wait()
	return a.HotPlugCounts()
}

func (r *runner) want(t *testing.T, requests, events []string) {
	t.Helper()
	if diff := cmp.Diff(requests, r.requests); diff != "" {
		t.Errorf("requests (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(events, r.events); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

// A pod is left alone if it matches its annotation or cannot be changed now.
func TestNoHotPlugNeeded(t *testing.T) {
	for name, edit := range map[string]func(*runner){
		"already has the requested networks": func(*runner) {},
		"asks by another form":               func(r *runner) { r.annotation = `[{"name":"neta","namespace":"ns","mac":"02:00:00:00:00:07"}]` },
		"launcher lost a PCI network": func(r *runner) {
			r.annotation = ""
			r.launcher = true
			r.sandbox.Attachments[1].DeviceID = "0000:65:00.2"
		},
		"launcher's interface gets another network": func(r *runner) {
			r.annotation = "netb@net1"
			r.launcher = true
			r.sandbox.Attachments[1].Asked = "net1"
		},
		"ends":                func(r *runner) { r.annotation, r.ends = "netb", true },
		"its ADD is not over": func(r *runner) { r.annotation, r.sandbox.Finished = "netb", false },
		"is being undone":     func(r *runner) { r.annotation, r.sandbox.Undoing = "netb", true },
		"of another boot":     func(r *runner) { r.annotation, r.sandbox.Dead = "netb", true },
		"before hot-plug":     func(r *runner) { r.annotation, r.sandbox.Body.Host = "netb", "" },
		"of no pod":           func(r *runner) { r.annotation, r.sandbox.PodName = "netb", "" },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunner("neta")
				edit(r)
				r.follow(t, time.Hour)
				r.want(t, nil, nil)
			})
		})
	}
}

// After the clock is set back, a sandbox that is being deleted looks like the newest.
func TestClockSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("netb")
		was := *r.sandbox
		inner := *r.sandbox.Sandbox
		was.Sandbox = &inner
		was.Begun = time.Unix(2, 0)
		was.Undoing = true
		inner.Key = "old-eth0"
		inner.Finished = false
		inner.Deletes = 1
		r.others = append(r.others, &was)
		r.follow(t, time.Minute)
		if len(r.requests) == 0 {
			t.Error("no apply request was sent")
		}
	})
}

// Each kind of annotation change causes exactly one request.
func TestChangedOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		annotation string
		gets       []string // network and asked interface
	}{
		"one more":             {"neta,netb", []string{"ns/neta", "", "ns/netb", ""}},
		"a second time":        {"neta,neta", []string{"ns/neta", "", "ns/neta", ""}},
		"another name":         {"neta@x", []string{"ns/neta", "x"}},
		"of another namespace": {"other/neta", []string{"other/neta", ""}},
		"none":                 {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunner(tt.annotation)
				r.answer = func() (apply.Response, error) {
					r.has(tt.gets...)
					return apply.Response{Outcome: apply.Done, Attached: []string{"x"}}, nil
				}
				if diff := cmp.Diff(map[string]uint64{"done": 1}, r.follow(t, time.Minute)); diff != "" {
					t.Error(diff)
				}
				r.want(t, []string{"plug 0s"}, nil)
			})
		})
	}
}

// A burst of changes causes one request, half a second after the last.
func TestChangesSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta")
		change := func(to string) func(*applier.Applier) {
			return func(a *applier.Applier) { r.ask(to); a.Wake() }
		}
		r.follow(t, 300*time.Millisecond, change("netb"), change("netc"), change("netd"), func(*applier.Applier) {}, func(*applier.Applier) {})
		r.want(t, []string{"plug 1.4s"}, nil)
	})
}

func TestOnlyTheFirstEditOfABurstIsAppliedAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		interval time.Duration
		want     []string
	}{
		"single edits": {time.Second, []string{"plug 1s", "plug 2s", "plug 3s"}},
		"a burst":      {300 * time.Millisecond, []string{"plug 300ms", "plug 1.4s"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunner("neta")
				r.answer = func() (apply.Response, error) {
					r.has("ns/"+r.annotation, "")
					return apply.Response{Outcome: apply.Done}, nil
				}
				idle := func(*applier.Applier) {}

				r.follow(t, c.interval, r.edit("netb"), r.edit("netc"), r.edit("netd"), idle, idle)

				r.want(t, c.want, nil)
			})
		})
	}
}

func TestRecordsAreReadRightAfterAHotPlug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("netb")

		r.follow(t, time.Millisecond)

		assert.Equal(t, []string{"plug 0s"}, r.flushed)
	})
}

func TestEditThatIsSoonRevertedGetsNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta")
		r.disabled = true
		idle := func(*applier.Applier) {}

		r.follow(t, 300*time.Millisecond, r.edit("netb"), r.edit("neta"), idle, idle)

		r.want(t, nil, nil)
	})
}

// edit returns a step that changes the annotation, with the agent's signals.
func (r *runner) edit(networks string) func(*applier.Applier) {
	return func(a *applier.Applier) {
		r.ask(networks)
		a.Wake()
		a.Edited()
	}
}

// A constant stream of changes cannot postpone hot-plug indefinitely.
func TestChangesThatNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta")
		steps := []func(*applier.Applier){func(a *applier.Applier) { r.ask("netb"); a.Wake() }}
		for range 30 {
			steps = append(steps, (*applier.Applier).Wake)
		}
		r.follow(t, 300*time.Millisecond, steps...)
		if len(r.requests) == 0 || r.requests[0] != "plug 2.3s" {
			t.Errorf("requests %q", r.requests)
		}
	})
}

// A failure emits an event and backs off. A new annotation resets the backoff.
func TestHotPlugFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta,netb")
		r.answer = func() (apply.Response, error) {
			return apply.Response{Outcome: apply.Done, Failed: []string{"network ns/netb: is not attached: no"}}, nil
		}
		counts := r.follow(t, 55*time.Second, func(a *applier.Applier) {
			r.ask(",,@")
			r.answer = func() (apply.Response, error) { return apply.Response{}, errors.New("annotation is invalid (code 7)") }
			a.Wake()
		})
		const failed, invalid = "FailedAddInterface: network ns/netb: is not attached: no", "FailedAddInterface: annotation is invalid (code 7)"
		r.want(t, []string{"plug 0s", "plug 10s", "plug 30s", "plug 55.5s", "plug 1m10s", "plug 1m30s"},
			[]string{failed, failed, failed, invalid, invalid, invalid})
		if diff := cmp.Diff(map[string]uint64{"failed": 6}, counts); diff != "" {
			t.Error(diff)
		}
	})
}

// A changed MAC or IP address is not applied and causes one event.
func TestImmutableFieldEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta")
		r.answer = func() (apply.Response, error) {
			return apply.Response{Outcome: apply.Done, Changed: []string{"mac stays"}}, nil
		}
		r.follow(t, 55*time.Second, func(a *applier.Applier) {
			r.ask(`[{"name":"neta","mac":"02:00:00:00:00:07"}]`)
			a.Wake()
		})
		r.want(t, []string{"plug 55.5s"}, []string{"QuestionableNetworks: mac stays"})
	})
}

// An agent without access to the host retries, and names the setting once.
func TestHostNamespacesUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("netb")
		r.answer = func() (apply.Response, error) { return apply.Response{Outcome: apply.Unsure, Reason: "elsewhere"}, nil }
		counts := r.follow(t, 31*time.Second)
		r.wantDisabledEvents(t, 1, "plug 0s", "plug 10s", "plug 30s")
		if diff := cmp.Diff(map[string]uint64{"unsure": 3}, counts); diff != "" {
			t.Error(diff)
		}
	})
}

func (r *runner) wantDisabledEvents(t *testing.T, n int, requests ...string) {
	t.Helper()
	if !slices.Equal(r.requests, requests) || len(r.events) != n {
		t.Errorf("requests %q and events %q, want %q and %d events", r.requests, r.events, requests, n)
	}
	for _, e := range r.events {
		if !strings.HasPrefix(e, "HotPlugDisabled: ") || !strings.Contains(e, "upkeep.hotPlug") {
			t.Errorf("event %q does not name the setting", e)
		}
	}
}

// With hot-plug disabled, each change causes one event, and reverting it causes none.
func TestHotPlugDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunner("neta")
		r.disabled = true
		change := func(to string) func(*applier.Applier) { return func(*applier.Applier) { r.ask(to) } }
		r.follow(t, time.Hour, change("neta,netb"), change("neta"), change(""))
		r.wantDisabledEvents(t, 2)
	})
}
