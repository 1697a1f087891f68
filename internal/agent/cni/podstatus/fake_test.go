// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pod is a pod of the fake cluster.
type pod struct {
	uid        string
	annotation string
	terminal   bool
	deleting   bool
}

// cluster fakes the API server, the pod cache and the patch client, with fault injection.
type cluster struct {
	notify func(planner.PodRef) // called when the cache changes

	read   func() // called on each cache read
	mu     sync.Mutex
	api    map[string]pod // by name
	cache  map[string]pod
	lags   bool                    // the cache receives no updates
	before func(name string)       // runs between the read and the patch
	fault  func(name string) error // fails a patch
	lands  bool                    // a failed patch is applied anyway
	slow   time.Duration           // a patch takes this long
	now    int                     // patches in flight
	most   int                     // peak of patches in flight
	writes []string                // names of the pods
	asked  int                     // calls of Annotate
	events []planner.Event
}

func newCluster() *cluster { return &cluster{api: map[string]pod{}, cache: map[string]pod{}} }

func (c *cluster) Status(ref planner.PodRef) (planner.PodRef, string, bool) {
	if c.read != nil {
		c.read()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p, ok := c.cache[ref.Name]
	if !ok || p.terminal || p.uid != ref.UID && "static-"+p.uid != ref.UID {
		return planner.PodRef{}, "", false
	}
	ref.UID = p.uid
	return ref, p.annotation, true
}

func (c *cluster) Deleting(ref planner.PodRef) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cache[ref.Name].deleting
}

func (c *cluster) Annotate(ctx context.Context, ref planner.PodRef, _ string, value func(string) string) error {
	c.mu.Lock()
	c.asked++
	_, cached := c.cache[ref.Name]
	old := c.cache[ref.Name].annotation
	slow := c.slow
	before := c.before
	c.now++
	c.most = max(c.most, c.now)
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.now--
	}()

	if _, exists := c.known(ref.Name); !exists && !cached { // the real client reads a pod that it has not cached
		return fmt.Errorf("get: %w", ErrGone)
	}

	for {
		now := value(old)
		if now == old {
			return nil
		}
		if slow > 0 {
			select {
			case <-time.After(slow):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if before != nil {
			before(ref.Name)
		}

		again, err := c.patch(ref, old, now)
		if !again {
			return err
		}

		c.mu.Lock()
		old = c.api[ref.Name].annotation
		c.mu.Unlock()
	}
}

// patch is one JSON patch that tests UID and old value.
func (c *cluster) patch(ref planner.PodRef, old, now string) (again bool, err error) {
	c.mu.Lock()
	p, ok := c.api[ref.Name]
	fault := c.fault
	if !ok || p.uid != ref.UID {
		c.mu.Unlock()
		return false, fmt.Errorf("patch: %w", ErrGone)
	}
	if fault != nil {
		err = fault(ref.Name)
	}
	if err != nil && !c.lands {
		c.mu.Unlock()
		return false, err
	}
	if p.annotation != old {
		c.mu.Unlock()
		return true, nil
	}
	p.annotation = now
	c.api[ref.Name] = p
	c.writes = append(c.writes, ref.Name)
	c.mu.Unlock()
	c.deliver(ref.Name)
	return false, err
}

func (c *cluster) Emit(_ planner.PodRef, e planner.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, e)
}

// set updates a pod in the API server.
func (c *cluster) set(name string, f func(*pod)) {
	c.mu.Lock()
	p := c.api[name]
	f(&p)
	c.api[name] = p
	c.mu.Unlock()
	c.deliver(name)
}

// pod creates a pod.
func (c *cluster) pod(name string) { c.set(name, func(p *pod) { p.uid = "uid-" + name }) }

// known returns the API server's copy of a pod.
func (c *cluster) known(name string) (pod, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, ok := c.api[name]
	return p, ok
}

func (c *cluster) remove(name string) {
	c.mu.Lock()
	delete(c.api, name)
	c.mu.Unlock()
	c.deliver(name)
}

// deliver updates the cache, unless it lags.
func (c *cluster) deliver(name string) {
	c.mu.Lock()
	if c.lags {
		c.mu.Unlock()
		return
	}
	p, ok := c.api[name]
	was := c.cache[name]
	if ok {
		c.cache[name] = p
	} else {
		delete(c.cache, name)
	}
	notify := c.notify
	c.mu.Unlock()
	if notify == nil {
		return
	}
	for _, uid := range slices.Compact([]string{was.uid, p.uid}) {
		if uid != "" {
			notify(planner.PodRef{Namespace: "default", Name: name, UID: uid})
		}
	}
}

// lag pauses or resumes cache updates.
func (c *cluster) lag(on bool) {
	c.mu.Lock()
	c.lags = on
	names := map[string]bool{}
	for name := range c.api {
		names[name] = true
	}
	for name := range c.cache {
		names[name] = true
	}
	c.mu.Unlock()
	if on {
		return
	}
	for name := range names {
		c.deliver(name)
	}
}

func (c *cluster) switchTo(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) annotation(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.api[name].annotation
}

func (c *cluster) written() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.writes)
}

// records is an in-memory Records.
type records struct {
	mu     sync.Mutex
	all    map[journal.Key]*recordwatch.Sandbox
	notify func(string)
	blind  error // returned by Refresh
	broken []recordwatch.Unreadable
}

func newRecords() *records { return &records{all: map[journal.Key]*recordwatch.Sandbox{}} }

func (r *records) Notify(f func(string)) { r.notify = f }

func (r *records) Sandboxes() []*recordwatch.Sandbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*recordwatch.Sandbox
	for _, s := range r.all {
		all = append(all, s)
	}
	slices.SortFunc(all, recordwatch.Older)
	return all
}

func (r *records) ByPod(uid string) []*recordwatch.Sandbox {
	return slices.DeleteFunc(r.Sandboxes(), func(s *recordwatch.Sandbox) bool { return s.PodUID != uid })
}

func (r *records) Refresh(_ context.Context, key journal.Key) (*recordwatch.Sandbox, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all[key], r.blind
}

func (r *records) put(s *recordwatch.Sandbox) {
	r.mu.Lock()
	r.all[s.Key] = s
	r.mu.Unlock()
	r.notify(s.PodUID)
}

func (r *records) Unreadable() []recordwatch.Unreadable {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.broken)
}

// corrupt makes a record unreadable.
func (r *records) corrupt(s *recordwatch.Sandbox) {
	r.mu.Lock()
	delete(r.all, s.Key)
	r.broken = append(r.broken, recordwatch.Unreadable{Key: s.Key, PodUID: s.PodUID, Err: errors.New("torn")})
	r.mu.Unlock()
	r.notify(s.PodUID)
}

// quarantine removes the unreadable records without a notification.
func (r *records) quarantine() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = nil
}

func (r *records) drop(s *recordwatch.Sandbox) {
	r.mu.Lock()
	delete(r.all, s.Key)
	r.mu.Unlock()
	r.notify(s.PodUID)
}

// sandbox returns a sandbox with two networks plus more, all attached, whose ADD has not finished.
func sandbox(id, name, uid, address string, more ...string) *recordwatch.Sandbox {
	s := &recordwatch.Sandbox{
		Sandbox:      &record.Sandbox{Key: journal.Key(id + "-eth0")},
		PodNamespace: "default",
		PodName:      name,
		PodUID:       uid,
		Begun:        time.Now(),
	}
	s.Body.Sandbox = plan.Sandbox{ContainerID: id, IfName: "eth0"}
	for i, network := range append([]string{"defnet", "default/neta"}, more...) {
		ifName := fmt.Sprint("eth", i)
		s.Attachments = append(s.Attachments, record.Attachment{
			Network: network, IfName: ifName, Default: i == 0, Conf: netconf.Network{CNIVersion: "1.0.0"},
			Attempted: true,
			Done:      true,
			Result:    fmt.Appendf(nil, `{"cniVersion":"1.0.0","interfaces":[{"name":%q,"sandbox":"/n"}],"ips":[{"address":%q,"interface":0}]}`, ifName, address),
		})
	}
	return s
}

// finished returns a copy of s whose ADD has finished.
func finished(s *recordwatch.Sandbox) *recordwatch.Sandbox {
	next := *s
	inner := *s.Sandbox
	inner.Finished = true
	next.Sandbox = &inner
	return &next
}

// undone returns a copy of s that is being deleted.
func undone(s *recordwatch.Sandbox) *recordwatch.Sandbox {
	next := *finished(s)
	next.Finished, next.Undoing = false, true
	return &next
}

// dead returns a copy of s as seen after a reboot.
func dead(s *recordwatch.Sandbox) *recordwatch.Sandbox {
	next := *finished(s)
	next.Dead = true
	return &next
}

// statusOf returns the expected network-status entries.
func statusOf(s *recordwatch.Sandbox, address string) []any {
	var all []any
	for _, a := range s.Attachments {
		e := map[string]any{"name": a.Network, "interface": a.IfName, "ips": []any{address}}
		if a.Default {
			e["default"] = true
		}
		all = append(all, e)
	}
	return all
}

func parsed(t testing.TB, annotation string) (all []any) {
	t.Helper()
	if err := json.Unmarshal([]byte(annotation), &all); err != nil {
		t.Errorf("annotation %q: %v", annotation, err)
	}
	return all
}

func reportOf(s *recordwatch.Sandbox) protocol.ReportRequest {
	req := protocol.ReportRequest{Sandbox: s.Body.Sandbox, PodNamespace: s.PodNamespace, PodName: s.PodName, PodUID: s.PodUID}
	for _, a := range s.Attachments {
		req.Attachments = append(req.Attachments, protocol.ReportAttachment{
			Network:    a.Network,
			IfName:     a.IfName,
			Default:    a.Default,
			CNIVersion: "1.0.0",
			Result:     a.Result,
		})
	}
	return req
}

var errAPI = errors.New("the API server is unavailable")
