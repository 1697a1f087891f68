// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/waiter"
	"github.com/weftnet/weft/internal/host/kernel"
)

// unsilenceCommand takes the same arguments as announceCommand, and an unsilenceInput on stdin.
const unsilenceCommand = "unsilence"

const migrationPoll = 500 * time.Millisecond

type unsilenceInput struct {
	Request protocol.MigrationRequest
	File    string // see package waiter
}

// unsilenceLater starts the process that ends the silences when the VM has arrived. Without it, a silence
// lasts until KubeVirt renames the link, or for kernel.MaxSilence.
func (t *transaction) unsilenceLater(ctx context.Context, ifNames []string) {
	if t.conf.AgentSocket == "" {
		return
	}
	if err := t.startWaiter(waiter.Task{Key: t.rec.Key(), IfNames: ifNames}); err != nil {
		ctx, cancel := t.step(ctx)
		defer cancel()
		askAgent(ctx, t.conf.AgentSocket, t.migrationRequest(), stillSilent(ifNames, err))
		t.log.warn(stillSilent(ifNames, err))
	}
}

func stillSilent(ifNames []string, err error) string {
	return fmt.Sprintf("interfaces %v: the migrated VM may be unreachable for %v: %v; restart the VM", ifNames, kernel.MaxSilence, err)
}

func (h *handler) migrationRequest() protocol.MigrationRequest {
	return protocol.MigrationRequest{Conf: h.stdin, Sandbox: h.sandbox}
}

func (h *handler) startWaiter(task waiter.Task) error {
	file, err := waiter.Register(filepath.Dir(h.conf.AgentSocket), task)
	if err != nil {
		return err
	}
	defer file.Close()
	input, err := json.Marshal(unsilenceInput{Request: h.migrationRequest(), File: file.Name()})
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	if err := detach(input, unsilenceCommand, h.sandbox.Netns, task.IfNames, file); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}

// restartWaiter replaces a killed process, for those of its interfaces that still have their names.
func (h *handler) restartWaiter(s *record.Sandbox, req apply.Request) (apply.Response, error) {
	if outcome, reason := h.changeable(s); outcome != apply.Done {
		return apply.Response{Outcome: outcome, Reason: reason}, nil
	}
	links := linksAt(s.Body.Sandbox.Netns, req.Silent)
	var ifNames []string
	for i := range s.Attachments {
		a := &s.Attachments[i]
		link, exists := links[a.IfName]
		// KubeVirt's bridge binding gives the name to a placeholder.
		replaced := a.Link != nil && kernel.LinkID(*a.Link) != link
		if exists && !replaced && a.Silent() && !a.Undone {
			ifNames = append(ifNames, a.IfName)
		}
	}
	if len(ifNames) == 0 {
		return apply.Response{Outcome: apply.Kept, Reason: "the interfaces were renamed or removed"}, nil
	}
	if err := h.startWaiter(waiter.Task{Key: req.Key, IfNames: ifNames}); err != nil {
		return apply.Response{}, fmt.Errorf("start weft-cni %s: %w", unsilenceCommand, err)
	}
	return apply.Response{Outcome: apply.Done}, nil
}

// cmdUnsilence runs in the process that startWaiter starts. It ends early if all links are renamed, as
// by KubeVirt's bridge binding, or removed.
func cmdUnsilence(stdin io.Reader, netns string, ifNames []string) error {
	var in unsilenceInput
	if err := json.NewDecoder(stdin).Decode(&in); err != nil {
		return err
	}
	defer os.Remove(in.File) //nolint:errcheck // the agent removes a file that is left
	conf, _, err := netconf.Parse(in.Request.Conf)
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	silent := linksAt(netns, ifNames)
	state := func() (migrating, known bool) {
		now := linksAt(netns, ifNames)
		maps.DeleteFunc(silent, func(name string, link kernel.LinkID) bool { return now[name] != link })
		if len(silent) == 0 {
			stop()
			return false, false
		}
		return askAgent(ctx, conf.AgentSocket, in.Request, "")
	}
	renew := func() {
		// ADD has reported a kernel that cannot silence links. After any other failure, the next renewal is in time.
		_ = setSilent(netns, silent, true)
		_ = waiter.Renew(in.File)
	}

	if !kernel.AwaitArrival(ctx, migrationPoll, state, renew) {
		return nil
	}

	names := slices.Sorted(maps.Keys(silent))
	if primary := in.Request.Sandbox.IfName; slices.Contains(names, primary) {
		// This forgets what the source announced. ADD has reported any failure.
		_ = inNetns(netns, func(ns *kernel.Netns) error { return ns.Yield(primary) })
	}
	err = setSilent(netns, silent, false)
	if err != nil {
		askAgent(ctx, conf.AgentSocket, in.Request, stillSilent(names, err))
	}
	if conf.AnnounceAddresses {
		err = errors.Join(err, cmdAnnounce(netns, names))
	}
	return err
}

// linksAt identifies those of the links that exist.
func linksAt(netns string, ifNames []string) map[string]kernel.LinkID {
	links := map[string]kernel.LinkID{}
	_ = inNetns(netns, func(ns *kernel.Netns) error { // without a namespace there is no link
		for _, name := range ifNames {
			if link, err := ns.Identify(name); err == nil {
				links[name] = link
			}
		}
		return nil
	})
	return links
}

func setSilent(netns string, links map[string]kernel.LinkID, silent bool) error {
	return inNetns(netns, func(ns *kernel.Netns) (err error) {
		for name := range links {
			err = errors.Join(err, ns.SetSilent(name, silent))
		}
		return err
	})
}

// askAgent reports whether the pod still waits for its VM. The agent turns a warning into an event on the pod.
func askAgent(ctx context.Context, socket string, req protocol.MigrationRequest, warning string) (migrating, known bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := protocol.Dial(ctx, socket)
	if err != nil {
		return false, false
	}
	defer client.Close()
	req.Warning = warning
	migrating, err = client.Migrating(ctx, req)
	return migrating, err == nil
}
