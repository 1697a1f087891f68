// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/nsexec"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// maxParallelDels limits concurrent DEL calls.
	maxParallelDels = 4
	// delTimeout exceeds weft-cni's own deadline for DEL.
	delTimeout = 60 * time.Second
)

// lockState locks the state directory, if it exists. The DEL calls of undoAll inherit the lock: they
// outlive a killed Uninstall, and would recreate the directory after the next one has removed it.
func (u *uninstall) lockState(ctx context.Context) (unlock func()) {
	dir, err := os.OpenFile(u.StateDir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return func() {} // listing the records reports any error
	}
	busy := func() bool {
		return errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	}
	if busy() {
		u.logf("waiting for the CNI calls of an earlier run")
		// After this time, the holder can only be a daemon that a plugin started.
		ctx, cancel := context.WithTimeout(ctx, delTimeout)
		defer cancel()
		backoff := wake.Backoff{Min: time.Millisecond, Max: time.Second}
		for busy() {
			if !backoff.Wait(ctx) {
				break
			}
		}
	}
	u.lock = dir
	return func() { _ = dir.Close() }
}

// undoAll runs DEL for every record if Force is set. Records whose DEL fails are kept.
func (u *uninstall) undoAll(ctx context.Context) error {
	var errs error
	for range passes {
		records, err := u.attached()
		if err != nil || len(records) == 0 {
			return err
		}
		if !u.Force {
			return nil // the caller's second check reports these new records
		}
		binary, err := u.binary()
		if err != nil {
			return err
		}
		u.logf("detaching %d %s", len(records), plural(len(records), "sandbox", "sandboxes"))
		errs = u.undoEach(ctx, binary, records)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return errs
}

// binary returns the installed weft-cni or, if that is missing, the one that Install would copy.
func (u *uninstall) binary() (string, error) {
	source, err := u.source()
	for _, path := range []string{u.plugin(), source} {
		if path == "" {
			continue
		}
		if info, statErr := os.Stat(path); statErr == nil && info.Mode().IsRegular() {
			return path, nil
		}
	}
	return "", errors.Join(fmt.Errorf("cannot detach pods without %s or %s; run weft-agent install first: %w", u.plugin(), source, fs.ErrNotExist), err)
}

func (u *uninstall) undoEach(ctx context.Context, binary string, records []Attached) error {
	var (
		mu    sync.Mutex
		errs  []error
		done  int
		group errgroup.Group
	)
	group.SetLimit(maxParallelDels)
	for _, l := range records {
		group.Go(func() error {
			err := u.undo(ctx, nsexec.Place{Lock: u.lock}, binary, l)
			mu.Lock()
			defer mu.Unlock()
			done++
			if err != nil {
				errs = append(errs, fmt.Errorf("detach %s: %w", l, err))
				u.logf("%d/%d %s: %v", done, len(records), l, err)
			} else {
				u.logf("%d/%d %s detached", done, len(records), l)
			}
			return nil
		})
	}
	_ = group.Wait() // errors are collected in errs
	return errors.Join(errs...)
}

// undo runs the DEL of one record.
func (u *uninstall) undo(ctx context.Context, place nsexec.Place, binary string, attached Attached) error {
	sb := attached.Sandbox
	if sb.ContainerID == "" {
		// The record is unreadable, but its key is <container ID>-<interface>.
		var found bool
		if sb.ContainerID, sb.IfName, found = strings.CutLast(string(attached.Key), "-"); !found {
			return attached.Err
		}
	}
	_, err := runPlugin(ctx, place, []string{binary, apply.ByAgent}, u.delConf(),
		"CNI_COMMAND=DEL", "CNI_CONTAINERID="+sb.ContainerID, "CNI_IFNAME="+sb.IfName,
		"CNI_NETNS="+sb.Netns, "CNI_ARGS="+sb.Args, "CNI_PATH="+u.BinDir)
	return err
}

// runPlugin runs weft-cni for at most delTimeout.
func runPlugin(ctx context.Context, place nsexec.Place, argv []string, stdin []byte, env ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, delTimeout)
	defer cancel()
	return place.RunPlugin(ctx, argv, stdin, env...)
}

// delConf returns the configuration for DEL: the published one, or a minimal one if that is
// unreadable. It sets retryDeleteOnError so that a failed DEL is never reported as success.
func (u *uninstall) delConf() []byte {
	o := u.pluginConf()
	if o == nil {
		o, _ = netconf.ParseObject([]byte(`{"type":"` + Plugin + `"}`))
	}
	o.Set("cniVersion", netconf.String("1.1.0"))
	o.Set("name", netconf.String("weft"))
	o.Set("stateDir", netconf.String(u.StateDir))
	o.Set("retryDeleteOnError", json.RawMessage("true"))
	return o.Bytes()
}
