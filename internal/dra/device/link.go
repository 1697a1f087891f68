// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

type restorer interface {
	Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error)
}

// Restore resets a link in the host namespace. A name that is now taken and a MAC address that the PF
// rejects are only logged, because retrying cannot help.
func Restore(k restorer, link kernel.Link, want kernel.LinkState, log *slog.Logger) error {
	host := kernel.Namespace{}
	_, err := k.Restore(host, link.Index, want)
	if rejectsMAC(err) {
		// An administrator has set the VF's MAC on the PF; keep it.
		log.Warn("cannot restore the VF's MAC address; keeping the current one", "device", link.PCI, "mac", want.MAC.String(), "error", err)
		want.MAC = nil
		_, err = k.Restore(host, link.Index, want)
	}
	if onlyClashes(err) {
		log.Warn("cannot restore the link's name because another host link has it", "device", link.PCI, "name", want.Name, "error", err)
		return nil
	}
	return err // the caller names the device
}

// onlyClashes reports whether every leaf of the error tree is a name conflict.
func onlyClashes(err error) bool {
	switch e := err.(type) { //nolint:errorlint // walks the error tree
	case *kernel.ClashError:
		return true
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			if !onlyClashes(one) {
				return false
			}
		}
		return true
	case interface{ Unwrap() error }:
		return onlyClashes(e.Unwrap())
	}
	return false
}

// UsedOnHost describes how the host uses a link, or returns "".
// A link that has returned from a pod has none of these properties.
func UsedOnHost(link kernel.Link) string {
	switch {
	case link.Master != "":
		return fmt.Sprintf("its link %s is a port of %s", link.Name, link.Master)
	case len(link.Uppers) > 0:
		return fmt.Sprintf("its link %s has %s on top of it", link.Name, strings.Join(link.Uppers, ", "))
	}
	state := "down"
	if link.Up {
		state = "up"
	}
	for _, addr := range link.Addrs {
		// The kernel assigns link-local addresses by itself. Any other counts, even if the link is down.
		if !addr.Addr().IsLinkLocalUnicast() {
			return fmt.Sprintf("its link %s is %s with address %s", link.Name, state, addr)
		}
	}
	return ""
}

// AwaitLink polls find while it returns kernel.ErrNoLink, up to a timeout. Links appear
// asynchronously after a driver is bound or their namespace is destroyed.
func AwaitLink(ctx context.Context, timeout time.Duration, find func() (kernel.Link, error)) (kernel.Link, error) {
	for deadline := time.Now().Add(timeout); ; {
		late := time.Now().After(deadline)
		link, err := find()
		if !errors.Is(err, kernel.ErrNoLink) || late || !wake.Pause(ctx, 10*time.Millisecond) {
			return link, err
		}
	}
}

// RandomMAC returns a locally administered unicast address.
func RandomMAC() net.HardwareAddr {
	mac := make(net.HardwareAddr, 6)
	_, _ = rand.Read(mac) // never fails
	mac[0] = mac[0]&^1 | 2
	return mac
}
