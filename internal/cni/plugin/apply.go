// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/proc"
)

// applyCommand is the argument with which the agent runs weft-cni.
const applyCommand = "apply"

// cmdApply handles a hot-plug, repair or orphan cleanup request from the agent. It uses the same locks,
// slots and records as the runtime's calls.
func cmdApply(ctx context.Context, p Process) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(p.Stdin, apply.MaxOrder+1))
	if err != nil {
		return nil, cnierr.New(cnierr.Environment, "stdin", "", "read apply request: %v", err)
	}
	if len(b) > apply.MaxOrder {
		return nil, cnierr.New(cnierr.Config, "apply request", "", "longer than %d bytes", apply.MaxOrder)
	}
	req, err := apply.Parse(b)
	if err != nil {
		return nil, cnierr.New(cnierr.Environment, "stdin", "", "%w", err)
	}
	h := newHandler(p, request{command: applyCommand, stdin: req.Conf})
	defer h.close()
	res, err := h.applyRequest(ctx, req)
	if err != nil {
		h.log.error(err.Error())
		return nil, err
	}
	res.Version = apply.Version
	return json.Marshal(res)
}

func (h *handler) applyRequest(ctx context.Context, req apply.Request) (apply.Response, error) {
	if err := h.configure(); err != nil {
		return apply.Response{}, err
	}
	if req.Task == apply.Adopt {
		return h.adopt(ctx, req)
	}

	timeout := h.cleanupTime()
	if req.Task != apply.Undo {
		timeout = h.conf.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := h.open(); err != nil {
		return apply.Response{}, err
	}

	rec, err := h.lockIfIdle(ctx, req.Key, h.lockTimeout(req.Key))
	switch {
	case errors.Is(err, journal.ErrBusy):
		return apply.Response{Outcome: apply.Busy}, nil
	case err != nil:
		return apply.Response{}, err
	case rec == nil:
		return apply.Response{Outcome: apply.Gone}, nil
	}
	defer rec.Close()

	intents := rec.State().Intents
	if len(intents) == 0 {
		return apply.Response{Outcome: apply.Gone}, nil
	}
	if !intents[0].Time.Equal(req.Begun) {
		return apply.Response{Outcome: apply.Gone, Reason: "the record now belongs to a newer sandbox"}, nil
	}
	s, err := decode(rec, h.boot)
	if err != nil {
		return apply.Response{}, err
	}

	recorded := h.handlerOf(s.Body.Sandbox)
	defer recorded.closeNetns()
	return recorded.runTask(ctx, rec, s, req)
}

// runTask does a request's task for the sandbox, whose record is locked.
func (h *handler) runTask(ctx context.Context, rec *journal.Record, s *record.Sandbox, req apply.Request) (apply.Response, error) {
	switch req.Task {
	case apply.Plug:
		return h.hotPlug(ctx, rec, s, req.Launcher)
	case apply.Repair:
		return h.repair(ctx, rec, s, req.Lost)
	case apply.Unsilence:
		return h.restartWaiter(s, req)
	default:
		return h.undoOrphan(ctx, rec, s, req)
	}
}

// undoOrphan undoes a record whose sandbox is gone without a DEL.
func (h *handler) undoOrphan(ctx context.Context, rec *journal.Record, s *record.Sandbox, req apply.Request) (apply.Response, error) {
	if outcome, reason := h.orphaned(s); outcome != apply.Done {
		return apply.Response{Outcome: outcome, Reason: reason}, nil
	}
	if _, err := h.undo(ctx, rec, false); err != nil {
		return apply.Response{}, fmt.Errorf("sandbox %s: %w", req.Key, err)
	}
	h.logSweepError(h.sweep.Done(req.Key))
	if err := removeCachedResult(req.ResultsDir, s); err != nil {
		h.log.warn(err.Error()) // a stale cache file is harmless
	}
	return apply.Response{Outcome: apply.Done, Reason: strings.Join(h.abandoned, "; ")}, nil
}

// orphaned returns Done if the sandbox is certainly gone: the node rebooted or the network namespace
// was removed. It decides only in the namespaces where the runtime has run weft-cni since boot.
// Elsewhere a live namespace can look removed, and DEL could see other IPAM state than ADD did.
func (h *handler) orphaned(s *record.Sandbox) (apply.Outcome, string) {
	here := hostID()
	if here == "" || h.boot == "" {
		return apply.Unsure, "cannot read the boot ID or this process's namespaces from /proc"
	}
	if s.EarlierBoot(h.boot) {
		if !h.runtimeRanIn(here) {
			return apply.Unsure, notOnHost
		}
		return apply.Done, ""
	}
	sb := s.Body.Sandbox
	switch {
	case s.Body.Host != here:
		return apply.Unsure, notOnHost
	case sb.Netns == "" || s.Body.NetnsID == "":
		return apply.Unsure, "the record does not identify the pod's network namespace"
	}
	_, err := os.Stat(sb.Netns)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return apply.Done, ""
	case err != nil:
		return apply.Unsure, err.Error()
	case !netnsAt(sb.Netns).matches(&s.Body):
		return apply.Done, "" // the path was reused
	}
	return apply.Kept, "network namespace " + cnierr.Quote(sb.Netns) + " still exists"
}

// notOnHost is the reason for doing nothing outside the runtime's namespaces.
const notOnHost = "cannot confirm that the cleanup runs in the container runtime's mount and network namespaces; " +
	"set the Helm value upkeep.enabled=true, or apply deploy/upkeep, to give the agent the privileges for that"

// runtimeRanIn reports whether the runtime has run weft-cni in these namespaces since boot.
func (h *handler) runtimeRanIn(here string) bool {
	readable, _ := record.All(h.store, h.boot)
	return slices.ContainsFunc(readable, func(s *record.Sandbox) bool { return s.Boot == h.boot && s.Body.Host == here })
}

// hostID identifies this call's mount and network namespaces. It is empty if they are unknown.
func hostID() string {
	id, err := proc.Namespaces("thread-self")
	if err != nil {
		return ""
	}
	return id
}

// removeCachedResult removes the runtime's libcni cache file, as the missing DEL would have.
func removeCachedResult(dir string, s *record.Sandbox) error {
	name := s.Body.ConfName + "-" + s.Body.Sandbox.ContainerID + "-" + s.Body.Sandbox.IfName
	if dir == "" || strings.ContainsRune(name, '/') {
		return nil
	}
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the cached CNI result of an orphaned sandbox: %w", err)
	}
	return nil
}

// preempts reports whether this call may kill the lock holder. DEL has priority over "weft-cni
// apply", whose partial work is recorded and can be undone.
func (h *handler) preempts(owner journal.LockOwner) bool {
	if h.command != "DEL" {
		return false
	}
	b, err := os.ReadFile("/proc/" + strconv.Itoa(owner.PID) + "/cmdline")
	return err == nil && strings.HasSuffix(string(b), "\x00"+applyCommand+"\x00")
}
