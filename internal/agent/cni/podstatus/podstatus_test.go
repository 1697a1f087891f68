// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
)

// rig is a Reconciler with a fake cluster and fake records, for use with synctest.
type rig struct {
	*Reconciler
	*cluster
	*records
	t          *testing.T
	log        *bytes.Buffer
	checkpoint *Checkpoint // optional
}

// bubble runs f with a running reconciler.
func bubble(t *testing.T, f func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		stop := r.run()
		defer stop()
		f(r)
	})
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{cluster: newCluster(), records: newRecords(), t: t, log: &bytes.Buffer{}}
	r.restart()
	return r
}

// restart replaces the Reconciler. Only the checkpoint survives.
func (r *rig) restart() {
	r.Reconciler = New(Options{StatusTimeout: 2 * time.Second, DeviceInfoDir: r.t.TempDir(), Checkpoint: r.checkpoint}, r.records, r.cluster, slog.New(slog.NewTextHandler(r.log, nil)))
	r.cluster.notify = r.Pod
}

func (r *rig) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background()) // ended by stop, within the bubble
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			r.t.Error(err)
		}
	}
}

// advance moves the fake clock forward.
func (r *rig) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) want(name string, writes int, want ...any) {
	r.t.Helper()
	synctest.Wait()
	if want == nil {
		want = []any{}
	}
	if d := cmp.Diff(want, parsed(r.t, r.annotation(name))); d != "" {
		r.t.Errorf("network-status of %s: %s", name, d)
	}
	if got := r.written(); got != writes {
		r.t.Errorf("%d writes, want %d", got, writes)
	}
}

var foreign = map[string]any{"name": "x/hot", "interface": "hot0", "n": 1.5}

const foreignText = `{"n": 1.5, "name":"x/hot", "interface":"hot0"}`

// The report, the finished record, a lagging cache and the echo of the write cause one write in total.
func TestOneWriteForAnAdd(t *testing.T) {
	bubble(t, func(r *rig) {
		r.set("a", func(p *pod) { *p = pod{uid: "uid-a", annotation: "[" + foreignText + "]"} })
		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
		r.put(s)
		r.lag(true)

		start := time.Now()
		if res := r.Report(r.t.Context(), reportOf(s)); !res.Done || res.Error != nil {
			t.Errorf("answer %+v", res)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("answered after %v, with the status written", took)
		}

		r.put(finished(s))
		r.advance(10 * time.Second) // all that time the cache shows the old value
		r.Changed("uid-a")
		r.want("a", 1, append(statusOf(s, "10.0.0.2"), foreign)...)
		if st := r.State("uid-a"); !st.InSync || st.Error != "" || st.Desired != r.annotation("a") {
			t.Errorf("state %+v", st)
		}

		r.lag(false)
		r.advance(time.Hour)
		r.want("a", 1, append(statusOf(s, "10.0.0.2"), foreign)...)

		if r.asked != 1 {
			t.Errorf("the client was asked %d times", r.asked)
		}
		if n, oldest := r.Lag(); n != 0 || oldest != 0 {
			t.Errorf("lag %d, %v", n, oldest)
		}
		if d := cmp.Diff(map[string]uint64{"written": 1}, r.Writes()); d != "" {
			t.Error(d)
		}
	})
}

// A pod without a report gets its status when its record is finished.
func TestPlainPod(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
		r.put(s)
		r.advance(time.Minute)
		if r.written() != 0 {
			t.Error("written before the ADD was over")
		}
		r.put(finished(s))
		r.want("a", 1, statusOf(s, "10.0.0.2")...)
	})
}

func TestPodAndSandboxSelection(t *testing.T) {
	bubble(t, func(r *rig) {
		// An uncached pod is written when it reaches the cache.
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.put(s)
		r.advance(10 * time.Minute)
		if n, _ := r.Lag(); n != 0 || r.asked != 0 {
			t.Errorf("a pod that is not known: %d wait, %d writes", n, r.asked)
		}
		r.pod("a")
		r.want("a", 1, statusOf(s, "10.0.0.2")...)

		// A newer sandbox takes over the status only once it is finished.
		r.advance(time.Second)
		later := sandbox("c2", "a", "uid-a", "10.0.0.3/24")
		r.put(later)
		r.set("a", func(p *pod) { p.annotation = "" })
		r.advance(10 * time.Minute)
		if r.annotation("a") != "" {
			t.Error("written with a later sandbox half done")
		}
		r.put(finished(later))
		r.want("a", 2, statusOf(later, "10.0.0.3")...)
		r.put(undone(later))
		r.set("a", func(p *pod) { p.annotation = "[]" })
		r.advance(10 * time.Minute)
		r.want("a", 2)
		// When it is gone, the earlier one is the newest.
		r.drop(later)
		r.want("a", 3, statusOf(s, "10.0.0.2")...)

		// No writes to a replaced or terminated pod, or for a record from a previous boot.
		r.set("b", func(p *pod) { p.uid = "another" })
		r.put(finished(sandbox("c3", "b", "uid-b", "10.0.0.4/24")))
		r.set("c", func(p *pod) { *p = pod{uid: "uid-c", terminal: true} })
		r.put(finished(sandbox("c4", "c", "uid-c", "10.0.0.5/24")))
		r.pod("d")
		dead := finished(sandbox("c5", "d", "uid-d", "10.0.0.6/24"))
		dead.Dead = true
		r.put(dead)
		r.advance(time.Hour)
		if r.written() != 3 {
			t.Errorf("wrote to %v", r.cluster.writes)
		}
		// A static pod has another UID in the API than in the records.
		static := finished(sandbox("c6", "e", "static-uid-e", "10.0.0.7/24"))
		r.put(static)
		r.pod("e")
		r.want("e", 4, statusOf(static, "10.0.0.7")...)
		// No state remains for pods without records.
		for _, x := range r.Sandboxes() {
			r.drop(x)
		}
		r.advance(10 * time.Minute)
		if len(r.state) != 0 || len(r.queue.items) != 0 {
			t.Errorf("leaked %v, %v", r.state, r.queue.items)
		}
	})
}

// Changes to Weft's entries are reverted; other entries are left alone.
func TestOtherWriters(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		// Another writer wins the race once.
		r.before = func(name string) {
			r.switchTo(func() { r.before = nil })
			r.set(name, func(p *pod) { p.annotation = "[" + foreignText + "]" })
		}
		r.put(s)
		r.want("a", 1, append(statusOf(s, "10.0.0.2"), foreign)...)
		// Formatting, key order and entry order do not cause a write.
		other := `[` + foreignText + `, {"ips":["10.0.0.2"], "default":true, "interface":"eth0","name":"defnet"},{"interface":"eth1","ips":["10.0.0.2"],"name":"default/neta"}]`
		r.set("a", func(p *pod) { p.annotation = other })
		r.advance(time.Hour)
		if r.annotation("a") != other {
			t.Error("rewritten without need")
		}
		for i, damage := range []string{"", "[]", "null", "nonsense", "[" + foreignText + `,{"name":"defnet","interface":"eth0"}]`} {
			r.set("a", func(p *pod) { p.annotation = damage })
			want := statusOf(s, "10.0.0.2")
			if strings.Contains(damage, "hot") {
				want = append(want, foreign)
			}
			r.want("a", 2+i, want...)
		}
	})
}

// Restoring backs off against a writer that keeps removing the entries. A new sandbox still gets its
// status.
func TestCompetingWriter(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.put(s)
		for range 600 {
			r.set("a", func(p *pod) { p.annotation = "[" + foreignText + "]" })
			r.advance(100 * time.Millisecond)
		}
		if n := r.written(); n < immediateRestores || n > 16 {
			t.Errorf("%d writes in a minute", n)
		}
		if pending, _ := r.Lag(); pending != 1 || !strings.Contains(r.State("uid-a").Error, "another writer") {
			t.Errorf("%d pending, %+v", pending, r.State("uid-a"))
		}
		before := r.written()
		next := finished(sandbox("c2", "a", "uid-a", "10.0.0.3/24"))
		next.Begun = s.Begun.Add(time.Second)
		r.put(next)
		r.advance(maxBackoff)
		r.advance(maxBackoff)
		r.want("a", before+1, append(statusOf(next, "10.0.0.3"), foreign)...)
	})
}

// A writer that restores the old value is mistaken for cache lag for at most maxCacheLag.
func TestRevertHiddenByCacheLag(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.lag(true)
		r.put(s)
		synctest.Wait()
		r.set("a", func(p *pod) { p.annotation = "" }) // so that the cache never sees ours
		r.lag(false)
		r.advance(maxCacheLag + time.Second)
		r.want("a", 2, statusOf(s, "10.0.0.2")...)
	})
}

// A report waits a limited time. The write is retried with backoff and does not delay other pods.
func TestAnnotateFails(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		r.pod("b")
		r.switchTo(func() {
			r.fault = func(name string) error {
				if name == "a" {
					return errAPI
				}
				return nil
			}
		})

		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
		r.put(s)
		start := time.Now()
		if res := r.Report(r.t.Context(), reportOf(s)); !retryLater(res, errAPI.Error()) || time.Since(start) != DefaultStatusTimeout {
			t.Errorf("answer %+v after %v", res, time.Since(start))
		}

		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		start = time.Now()
		if res := r.Report(ctx, reportOf(s)); !retryLater(res, "deadline") || time.Since(start) != time.Second {
			t.Errorf("answer %+v after %v, within the caller's second", res, time.Since(start))
		}
		r.put(finished(s))

		b := sandbox("c2", "b", "uid-b", "10.0.0.3/24")
		r.put(b)
		start = time.Now()
		if res := r.Report(r.t.Context(), reportOf(b)); !res.Done || time.Since(start) != 0 {
			t.Errorf("the other pod waited %v", time.Since(start))
		}

		for range 100 { // pod updates do not shorten the backoff
			r.Changed("uid-a")
			r.advance(36 * time.Second)
		}
		if r.asked < 60 || r.asked > 160 {
			t.Errorf("tried %d times in an hour", r.asked)
		}
		if n, oldest := r.Lag(); n != 1 || oldest < time.Hour {
			t.Errorf("lag %d, %v", n, oldest)
		}
		if st := r.State("uid-a"); st.InSync || st.Error == "" || st.Desired == "" {
			t.Errorf("state %+v", st)
		}
		if n := strings.Count(r.log.String(), "cannot update network-status"); n != 1 {
			t.Errorf("logged %d times, want once", n)
		}

		r.switchTo(func() { r.fault = nil })
		r.advance(time.Minute)
		r.want("a", 2, statusOf(s, "10.0.0.2")...)
	})
}

// tooMany is an HTTP 429 error with Retry-After.
type tooMany struct{ after time.Duration }

func (m tooMany) Error() string             { return "too many requests" }
func (m tooMany) RetryAfter() time.Duration { return m.after }

func TestRetryAfterForbiddenAndGone(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.switchTo(func() { r.fault = func(string) error { return fmt.Errorf("patch: %w", tooMany{20 * time.Second}) } })

		r.put(s)
		r.advance(19 * time.Second)
		if r.asked != 1 {
			t.Errorf("%d attempts before Retry-After expired", r.asked)
		}

		r.log.Reset()
		// A missing permission is logged once an hour across all pods.
		r.switchTo(func() { r.fault = func(string) error { return fmt.Errorf("patch: %w", ErrForbidden) } })
		r.pod("b")
		r.put(finished(sandbox("c2", "b", "uid-b", "10.0.0.3/24")))
		r.advance(2*time.Hour + 30*time.Minute)
		if n := strings.Count(r.log.String(), ErrForbidden.Error()); n < 2 || n > 3 {
			t.Errorf("logged %d times in 2.5 hours", n)
		}
		if r.Writes()["forbidden"] < 100 {
			t.Errorf("writes %v", r.Writes())
		}

		// A deleted pod that is still cached is not retried.
		r.switchTo(func() { r.fault = nil })
		r.lag(true)
		r.remove("a")
		r.remove("b")
		r.advance(2 * time.Minute)
		asked := r.asked
		r.advance(2 * time.Minute)
		if n, _ := r.Lag(); n != 0 || r.asked != asked || r.Writes()["gone"] == 0 {
			t.Errorf("%d wait, %d more calls, writes %v", n, r.asked-asked, r.Writes())
		}
	})
}

// A hundred concurrent ADDs are written in parallel, once each.
func TestBurst(t *testing.T) {
	bubble(t, func(r *rig) {
		const n = 100
		r.switchTo(func() { r.slow = 50 * time.Millisecond })
		answers := make(chan protocol.Response, n)
		start := time.Now()
		for i := range n {
			name := fmt.Sprint("p", i)
			r.pod(name)
			s := sandbox("c"+name, name, "uid-"+name, "10.0.0.2/24")
			r.put(s)
			go func() {
				answers <- r.Report(r.t.Context(), reportOf(s))
				r.put(finished(s))
			}()
		}
		for range n {
			if res := <-answers; !res.Done {
				t.Errorf("answer %+v", res)
			}
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("took %v", took)
		}
		r.advance(time.Hour)
		if got := r.written(); got != n || r.most != workers || r.asked != n {
			t.Errorf("%d writes, %d at once, %d calls", got, r.most, r.asked)
		}
	})
}

// Without a record the write cannot be retried, so it succeeds at once or fails the ADD.
func TestReportWithoutRecord(t *testing.T) {
	for name, hide := range map[string]func(*rig, *recordwatch.Sandbox){
		"no record":        func(*rig, *recordwatch.Sandbox) {},
		"unreadable":       func(r *rig, s *recordwatch.Sandbox) { r.put(s); r.blind = errAPI },
		"another pod's":    func(r *rig, s *recordwatch.Sandbox) { x := *s; x.PodUID = "uid-x"; r.put(&x) },
		"one in the works": func(r *rig, s *recordwatch.Sandbox) { r.put(undone(s)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.pod("a")
				s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
				hide(r, s)
				r.switchTo(func() { r.fault = func(string) error { return errAPI } })
				if res := r.Report(r.t.Context(), reportOf(s)); res.Done || res.Error == nil || res.Error.Code != uint(cnierr.TryLater) {
					t.Errorf("answer %+v, %+v", res, res.Error)
				}
				r.switchTo(func() { r.fault = nil })
				if res := r.Report(r.t.Context(), reportOf(s)); !res.Done {
					t.Errorf("answer %+v", res.Error)
				}
				r.want("a", 1, statusOf(s, "10.0.0.2")...)
			})
		})
	}
}

func TestReportOfAFailure(t *testing.T) {
	bubble(t, func(r *rig) {
		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
		req := reportOf(s)
		req.Error = &protocol.Error{Code: uint(cnierr.Config), Msg: "a\nb", Details: "c"}
		if res := r.Report(r.t.Context(), req); !res.Done {
			t.Errorf("answer %+v", res)
		}
		if d := cmp.Diff([]planner.Event{{Reason: planner.ReasonFailed, Message: "a b; c"}}, r.events); d != "" {
			t.Error(d)
		}
		req.PodName = ""
		if res := r.Report(r.t.Context(), req); res.Done || res.Error.Code != uint(cnierr.Internal) {
			t.Errorf("report without a pod: %+v", res)
		}
		broken := reportOf(s)
		broken.Attachments[0].Result = []byte(`{"cniVersion":"9.9"}`)
		if res := r.Report(r.t.Context(), broken); res.Done || res.Error == nil {
			t.Errorf("report with an unsupported result version: %+v", res)
		}
	})
}

// A report stops waiting when its record is removed.
func TestRecordRemovedDuringReport(t *testing.T) {
	bubble(t, func(r *rig) {
		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24") // its pod is not known
		r.put(s)
		go func() {
			time.Sleep(500 * time.Millisecond)
			r.drop(s)
		}()
		start := time.Now()
		if res := r.Report(r.t.Context(), reportOf(s)); !retryLater(res, "deleted") || time.Since(start) != 500*time.Millisecond {
			t.Errorf("answer %+v after %v", res, time.Since(start))
		}
	})
}

type panickingRecords struct{ Records }

func (panickingRecords) Sandboxes() []*recordwatch.Sandbox { panic("bug") }

func TestPanicEndsTheReconciler(t *testing.T) {
	r := New(Options{}, panickingRecords{newRecords()}, newCluster(), slog.New(slog.DiscardHandler))

	eventually.Panics(t, r.Run)
}
