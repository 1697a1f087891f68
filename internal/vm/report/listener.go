// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/internal/wake"
)

// This file observes the addresses of a guest that no other source knows, from the ARP and neighbour
// discovery packets that it sends into its tap. It never sends a packet.
//
// The guest is untrusted and chooses these addresses. However fast it sends, a NIC costs one socket
// with a small buffer, ten reads a second after a short burst, and MaxAddresses addresses.

const (
	// readBurst packets are read at once, then one per readInterval.
	readBurst, readInterval = 50, 100 * time.Millisecond
	firstRetry, lastRetry   = 250 * time.Millisecond, 30 * time.Second
)

// Listener observes one NIC. Set the exported fields before Run.
type Listener struct {
	Launcher source.Launcher
	Tap      string
	MAC      [6]byte
	// Changed is called when there is a new address, or an error begins or ends.
	Changed func()

	mu     sync.Mutex
	v4, v6 table
	err    error
}

// Run listens until ctx ends. It waits for a tap that is missing or down, and returns at once if the
// link is of another kind.
func (l *Listener) Run(ctx context.Context) {
	backoff := wake.Backoff{Min: firstRetry, Max: lastRetry}
	for {
		start := time.Now()
		err := l.listen(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, kernel.ErrNoTap):
			l.setError(nil)
			return
		case errors.Is(err, fs.ErrPermission):
			err = fmt.Errorf("%w; the agent needs NET_RAW and SYS_ADMIN, which the Helm value vmi.observedAddresses adds", err)
		case time.Since(start) > lastRetry:
			backoff.Reset()
		}
		l.setError(err)
		if !backoff.Wait(ctx) {
			return
		}
	}
}

func (l *Listener) listen(ctx context.Context) error {
	tap, err := l.open()
	if err != nil {
		return err
	}
	defer tap.Close()
	defer context.AfterFunc(ctx, func() { _ = tap.Close() })()
	l.setError(nil)
	pace := source.Pace{Every: readInterval, Burst: readBurst}
	for wake.Pause(ctx, pace.Wait(time.Now())) {
		addr, err := tap.Next()
		if err != nil {
			return err
		}
		now := time.Now()
		pace.Done(now)
		if !addr.IsValid() {
			continue
		}
		l.mu.Lock()
		added := l.tableOf(addr).see(addr, now)
		l.mu.Unlock()
		if added {
			l.Changed()
		}
	}
	return ctx.Err()
}

func (l *Listener) open() (*kernel.Tap, error) {
	file, err := l.Launcher.OpenNetns()
	if err != nil {
		return nil, err
	}
	defer file.Close()
	ns, err := kernel.OpenNetns(fmt.Sprint("/proc/self/fd/", file.Fd()))
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return ns.ListenTap(l.Tap, l.MAC)
}

func (l *Listener) setError(err error) {
	l.mu.Lock()
	changed := (l.err == nil) != (err == nil)
	l.err = err
	l.mu.Unlock()
	if changed {
		l.Changed()
	}
}

func (l *Listener) tableOf(addr netip.Addr) *table {
	if addr.Is4() {
		return &l.v4
	}
	return &l.v6
}

// Addresses returns the current addresses, IPv4 first, and the reason if the Listener cannot receive.
// An address expires without a call of Changed.
func (l *Listener) Addresses() ([]string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.v4.expire(time.Now())
	l.v6.expire(time.Now())
	var all []string
	for _, e := range slices.Concat(l.v4, l.v6) {
		all = append(all, e.addr.String())
	}
	return all, l.err
}

// Inherit takes over an earlier Listener's addresses in each family that has none yet, and reports
// whether it added any.
func (l *Listener) Inherit(addresses []string) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	hasV4 := len(l.v4) > 0
	hasV6 := len(l.v6) > 0
	for _, text := range slices.Backward(addresses) {
		if addr, _ := netip.ParseAddr(text); (addr.Is4() && !hasV4) || (addr.Is6() && !hasV6) {
			l.tableOf(addr).see(addr, now)
			added = true
		}
	}
	return added
}
