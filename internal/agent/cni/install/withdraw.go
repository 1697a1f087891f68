// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/nsexec"
)

const (
	// A failing DEL delays the withdrawal until both of these limits are reached.
	waitAttempts = 10
	waitTime     = 10 * time.Minute
	// Records that do not delay the withdrawal are checked once in this many intervals.
	idleIntervals = 12
)

// Withdrawal removes Weft from a node whose pods keep running.
//
// containerd deletes a pod with the conflist that is current at that time, so it stops calling
// Weft once the conflist is hidden. Withdrawal therefore runs DEL itself when a pod's network
// namespace disappears. CRI-O uses the conflist it cached when the pod started, so the
// weft-cni binary is never removed.
type Withdrawal struct {
	Options
	// Host identifies the host's namespaces (see proc.Namespaces). Records from before a
	// reboot are released there.
	Host string
	// Boot is the boot ID that the container runtime sees.
	Boot string
	// ResultsDir is the runtime's CNI result cache.
	ResultsDir string
	// Interval is the time between checks for deleted pods.
	Interval time.Duration

	pending   atomic.Pointer[[]string]  // nil until the first check has finished
	nextCheck map[journal.Key]time.Time // for records that do not delay the withdrawal
}

// Done reports whether the node no longer needs Weft, and otherwise why it does.
// It may be called concurrently with Run.
func (w *Withdrawal) Done() (bool, []string) {
	pending := w.pending.Load()
	if pending == nil {
		return false, []string{"the node's pods have not been checked yet"}
	}
	return len(*pending) == 0, *pending
}

// Run hides the conflist and releases deleted pods until ctx is cancelled. If nothing needs
// Weft by then, it deletes the hidden conflist and the state. Otherwise a later Run continues
// the work. Running pods' records always stay: the removal may have been cancelled, and the
// agent derives network-status from them.
func (w *Withdrawal) Run(ctx context.Context, progress io.Writer) error {
	u, err := newUninstall(ctx, w.Options, progress)
	if err != nil {
		return err
	}
	if err := w.checkHost(ctx, u); err != nil {
		return fmt.Errorf("cannot withdraw, so nothing was changed: %w; grant the privileges of deploy/upkeep, "+
			"or set uninstall.enabled=false and remove Weft from a node shell with weft-agent uninstall", err)
	}
	w.nextCheck = map[journal.Key]time.Time{}

	if err := u.withdrawConfs(); err != nil {
		return err
	}
	u.removeFilters()

	// Keep checking after the last record is gone: an ADD may still be in flight.
	for {
		// A Multus that was starting may have read the conflist just before it was hidden.
		if err := u.repairMultus(); err != nil {
			return err
		}
		pending, err := w.releaseAll(ctx, u)
		if err != nil {
			return err
		}
		if ctx.Err() == nil {
			w.report(u, pending)
		}

		select {
		case <-time.After(w.Interval):
		case <-ctx.Done():
			if u.stillNeeded() {
				u.logf("stopped while pods still use Weft; run weft-agent withdraw again, or their addresses leak when they are deleted")
				return nil
			}
			return u.remove()
		}
	}
}

// checkHost verifies that weft-cni can run in the namespaces where the pods must be released.
func (w *Withdrawal) checkHost(ctx context.Context, u *uninstall) error {
	records, err := u.attached()
	if err != nil {
		return err
	}
	owners := map[string]string{w.Host: "the host's namespaces"}
	for _, a := range records {
		if a.Err == nil && !a.record.EarlierBoot(w.Boot) {
			owners[a.record.Body.Host] = "the namespaces where the container runtime attached pod " + a.String()
		}
	}
	for namespaces, owner := range owners {
		host, err := nsexec.Find(namespaces)
		if err == nil && !host.Here() {
			_, err = runPlugin(ctx, host, []string{u.plugin()}, u.delConf(), "CNI_COMMAND=VERSION")
		}
		if err != nil {
			return fmt.Errorf("run weft-cni in %s: %w", owner, err)
		}
	}
	return nil
}

// stillNeeded reports whether the node may have a pod or claim that only Weft can release.
func (u *uninstall) stillNeeded() bool {
	records, err := u.attached()
	return err != nil || u.checkUnused(true) != nil ||
		slices.ContainsFunc(records, func(a Attached) bool { return a.Err != nil || !primaryOnly(a.record) })
}

// report publishes the result of a check and logs what changed.
func (w *Withdrawal) report(u *uninstall, pending []string) {
	wasDone, before := w.Done()
	for _, reason := range pending {
		if !slices.Contains(before, reason) {
			u.logf("waiting for %s", reason)
		}
	}
	if len(pending) == 0 && !wasDone {
		u.logf("no pod on this node needs Weft any more")
	}
	w.pending.Store(&pending)
}

// releaseAll releases what it can, and describes each pod and claim that remains.
func (w *Withdrawal) releaseAll(ctx context.Context, u *uninstall) (pending []string, err error) {
	records, err := u.attached()
	if err != nil {
		return nil, err
	}
	for _, a := range records {
		if time.Now().Before(w.nextCheck[a.Key]) {
			continue
		}
		if err := w.release(ctx, u, a); err != nil {
			pending = append(pending, fmt.Sprintf("pod %s: %v", a, err))
		}
	}
	claims, err := u.devices()
	for _, uid := range claims {
		pending = append(pending, fmt.Sprintf("claim with UID %s: only the agent can release its devices; set uninstall.enabled=false and delete its pod first", uid))
	}
	return pending, err
}

// release disposes of one record. The error says why the record is still needed.
func (w *Withdrawal) release(ctx context.Context, u *uninstall, a Attached) error {
	if a.Err != nil {
		return errors.New("its record cannot be read")
	}
	if a.record.EarlierBoot(w.Boot) {
		// "weft-cni apply" would wait for an ADD in this boot, and none will come.
		host, err := nsexec.Find(w.Host)
		if err != nil {
			return err
		}
		return w.unlessStuck(u, a, u.undo(ctx, host, u.plugin(), a))
	}

	answer, err := w.undoIfDeleted(ctx, u, a)
	if err != nil {
		return w.unlessStuck(u, a, err)
	}
	switch answer.Outcome {
	case apply.Done, apply.Gone:
		u.logf("released the networks of deleted pod %s", a)
		return nil
	case apply.Kept:
		if primaryOnly(a.record) {
			w.postpone(a)
			return nil
		}
		return errors.New("it still has secondary networks; delete or restart it")
	case apply.Busy:
		return errors.New("a CNI call is in progress")
	default:
		return fmt.Errorf("cannot tell whether it was deleted: %s", answer.Reason)
	}
}

func (w *Withdrawal) postpone(a Attached) {
	w.nextCheck[a.Key] = time.Now().Add(idleIntervals * w.Interval)
}

// unlessStuck returns the error of a DEL, or only logs it once waiting longer is pointless. waitTime
// does not apply if the ADD was rejected too, as with a typo in a NAD.
func (w *Withdrawal) unlessStuck(u *uninstall, a Attached, err error) error {
	s := a.record
	accepted := slices.ContainsFunc(s.Attachments, func(a record.Attachment) bool { return a.Pending() && !a.Rejected })
	if err == nil || s.Cleanups < waitAttempts || (accepted && time.Since(s.FirstCleanup) < waitTime) {
		return err
	}
	u.logf("DEL keeps failing for pod %s, so Weft's removal no longer waits for it; check for leaked addresses: %v", a, err)
	w.postpone(a)
	return nil
}

// undoIfDeleted has weft-cni run DEL if the pod's network namespace is gone. The plugin
// checks that under the record's lock, in the namespaces where the runtime ran ADD.
func (w *Withdrawal) undoIfDeleted(ctx context.Context, u *uninstall, a Attached) (answer apply.Response, err error) {
	host, err := nsexec.Find(a.record.Body.Host)
	if err != nil {
		return answer, err
	}
	request, err := json.Marshal(apply.Request{
		Version:    apply.Version,
		Task:       apply.Undo,
		Conf:       u.applyConf(),
		Key:        a.Key,
		Begun:      a.begun,
		ResultsDir: w.ResultsDir,
	})
	if err != nil {
		return answer, err
	}
	out, err := runPlugin(ctx, host, []string{u.plugin(), "apply"}, request)
	if err == nil {
		err = json.Unmarshal(out, &answer)
	}
	return answer, err
}

// applyConf is delConf for "weft-cni apply", which requires a primary network although Undo reads only the record.
// After an earlier withdrawal, no conflist names one.
func (u *uninstall) applyConf() []byte {
	if u.pluginConf() != nil {
		return u.delConf()
	}
	conf, _ := netconf.ParseObject(u.delConf()) // delConf has encoded an object
	conf.Set("clusterNetwork", netconf.String(u.ConfDir))
	conf.Set("binDir", netconf.String(u.BinDir))
	return conf.Bytes()
}

// primaryOnly reports whether the runtime can delete the sandbox without Weft. That excludes
// a primary network taken from a NAD, which is named namespace/name.
func primaryOnly(s *record.Sandbox) bool {
	return s.Finished && !slices.ContainsFunc(s.Attachments, func(a record.Attachment) bool {
		return a.Pending() && (!a.Default || strings.Contains(a.Network, "/"))
	})
}
