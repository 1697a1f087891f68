// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/install"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/proc"
)

// withdrawUntil runs a Withdrawal until its only pending reason contains want or, if want
// is empty, until it is done.
func (h *host) withdrawUntil(want string) {
	h.Helper()
	self, err := proc.Namespaces("self")
	must(h.T, err)
	w := &install.Withdrawal{Options: h.Options, Host: self, Boot: cmp.Or(h.boot, journal.BootID()), Interval: 20 * time.Millisecond}
	ctx, cancel := context.WithCancel(h.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		if err := w.Run(ctx, &h.out); err != nil {
			h.Error(err)
		}
	})
	eventually.NoError(h, "the withdrawal", func() error {
		done, pending := w.Done()
		if done == (want == "") && (done || len(pending) == 1 && strings.Contains(pending[0], want)) {
			return nil
		}
		return fmt.Errorf("pending %q, want %q", pending, want)
	})
}

func (h *host) secondary(extra string) string {
	return fmt.Sprintf(`{"cniVersion":"1.0.0","name":"second","type":"pa","log":%q%s}`, h.log, extra)
}

func (h *host) wantDels(want ...string) {
	h.Helper()
	got := slices.DeleteFunc(h.calls(), func(call string) bool { return strings.HasPrefix(call, "ADD") })
	if !slices.Equal(got, want) {
		h.Errorf("calls %q, want %q\n%s", got, want, &h.out)
	}
}

func TestWithdrawReleasesOnlyDeletedPods(t *testing.T) {
	h := installed(t)
	h.add("plain")
	h.add("multi", h.secondary(""))
	h.withdrawUntil("default/multi (c-multi-eth0): it still has secondary networks")
	gone(t, h.published())
	h.wantDels()

	must(t, os.Remove(h.netns))
	h.withdrawUntil("")
	h.wantDels("DEL c-multi eth0", "DEL c-multi net1", "DEL c-plain eth0")
	must(t, os.Remove(h.BinDir+"/weft-cni")) // kept for CRI-O
	h.clean()
}

// A cancelled removal needs the records to maintain network-status.
func TestWithdrawKeepsRecordsOfRunningPods(t *testing.T) {
	h := installed(t)
	h.add("plain")
	h.withdrawUntil("")
	h.wantDels()
	gone(t, h.ConfDir+"/.00-weft.conflist.uninstall")
	_, err := os.Stat(h.StateDir + "/attachments/c-plain-eth0.jsonl")
	must(t, err)
}

// A node on which CNI was turned off has such records, and no conflist.
func TestWithdrawWithoutAConflist(t *testing.T) {
	h := installed(t)
	h.add("plain")
	h.withdrawUntil("") // deletes the conflist
	h.withdrawUntil("")
	h.wantDels()

	must(t, os.Remove(h.netns))
	h.withdrawUntil("")
	h.wantDels("DEL c-plain eth0")
}

// rewrite replaces the record of pod multi with its edited intent and the given phases.
func (h *host) rewrite(edit func(*journal.Intent), phases ...journal.Phase) {
	h.Helper()
	store, err := journal.Open(h.StateDir+"/attachments", record.Kind)
	must(h.T, err)
	defer store.Close()
	state, err := store.Read("c-multi-eth0")
	must(h.T, err)
	intent := state.Intents[0]
	edit(&intent)
	must(h.T, os.Remove(store.Path(intent.Key)))
	rec, err := store.Acquire(h.Context(), intent.Key)
	must(h.T, err)
	must(h.T, rec.Begin(intent))
	for _, phase := range phases {
		must(h.T, rec.Append(phase))
	}
	must(h.T, rec.Close())
}

func TestWithdrawRefusesWithoutHostAccess(t *testing.T) {
	h := installed(t)
	h.add("multi", h.secondary(""))
	h.rewrite(func(in *journal.Intent) {
		in.Body = []byte(strings.Replace(string(in.Body), `"host":"`, `"host":"other`, 1))
	})
	self, err := proc.Namespaces("self")
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), eventually.Timeout)
	defer cancel()
	w := &install.Withdrawal{Options: h.Options, Host: self, Interval: time.Second}
	if err := w.Run(ctx, &h.out); err == nil || !strings.Contains(err.Error(), "attached pod default/multi") {
		t.Errorf("error = %v, want a refusal that names the pod", err)
	}
	_, err = os.Stat(h.published())
	must(t, err)
}

func TestWithdrawStopsWaitingForStuckDel(t *testing.T) {
	for name, c := range map[string]struct {
		age                     time.Duration
		boot, addError, pending string
	}{
		"recent":       {pending: "address is stuck"},
		"old":          {age: time.Hour},
		"earlier boot": {age: time.Hour, boot: "-earlier"},
		"ADD rejected": {addError: "typo"},
	} {
		t.Run(name, func(t *testing.T) {
			h := installed(t)
			h.add("multi", h.secondary(`,"fail":{"DEL":{"code":102,"msg":"address is stuck"}}`))
			cleanup := record.UndoPhase(false)
			cleanup.Time = time.Now().Add(-c.age)
			add := []journal.Phase{{Phase: journal.Attempting, Item: 1}, {Phase: journal.Started, Item: 1, Error: c.addError}}
			h.rewrite(func(in *journal.Intent) { in.Boot += c.boot }, slices.Concat(add, slices.Repeat([]journal.Phase{cleanup}, 10))...)
			must(t, os.Remove(h.netns))
			h.withdrawUntil(c.pending)
			if strings.Contains(h.out.String(), "check for leaked addresses") != (c.pending == "") {
				t.Errorf("log: %s", &h.out)
			}
		})
	}
}

func TestWithdrawAfterReboot(t *testing.T) {
	h := installed(t)
	h.add("multi", h.secondary(""))
	h.rewrite(func(in *journal.Intent) { in.Boot = "an-earlier-boot" })
	h.withdrawUntil("")
	h.wantDels("DEL c-multi eth0", "DEL c-multi net1")
}

// On LXC, the runtime sees another boot ID than the withdrawal's pod.
func TestWithdrawUsesTheRuntimesBootID(t *testing.T) {
	h := installed(t)
	h.add("multi", h.secondary(""))
	h.boot = "the-nodes"
	h.rewrite(func(in *journal.Intent) { in.Boot = h.boot })
	h.withdrawUntil("default/multi")
	h.wantDels()
}

func TestWithdrawReportsFailedDel(t *testing.T) {
	h := installed(t)
	h.add("multi", h.secondary(`,"fail":{"DEL":{"code":102,"msg":"address is stuck"}}`))
	must(t, os.Remove(h.netns))
	h.withdrawUntil("address is stuck")
}

func TestWithdrawReportsPreparedClaims(t *testing.T) {
	h := installed(t)
	must(t, os.MkdirAll(h.StateDir+"/devices", 0o700))
	must(t, os.WriteFile(h.StateDir+"/devices/claim-1.jsonl", []byte("{}\n"), 0o600))
	h.withdrawUntil("claim-1")
}
