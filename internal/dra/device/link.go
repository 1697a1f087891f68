// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"log/slog"
	"strings"
	"syscall"

	"github.com/weftnet/weft/internal/host/kernel"
)

type restorer interface {
	Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error)
}

// Restore resets a link in the host namespace. A name that is now taken and a MAC address that the PF
// rejects are only logged, because retrying cannot help.
func Restore(k restorer, link kernel.Link, want kernel.LinkState, log *slog.Logger) error {
	host := kernel.Namespace{}
	_, err := k.Restore(host, link.Index, want)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		// An administrator has set the VF's MAC on the PF; keep it.
		log.Warn("cannot restore the VF's MAC address; keeping the current one", "device", link.PCI, "mac", want.MAC.String(), "error", err)
		want.MAC = link.MAC
		_, err = k.Restore(host, link.Index, want)
	}
	if onlyClashes(err) {
		log.Warn("cannot restore the link's name because another host link has it", "device", link.PCI, "name", want.Name, "error", err)
		return nil
	}
	return err //nolint:wrapcheck // the caller names the device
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

// Linkless reports whether a PCI driver creates no network interface. "" means unbound.
func Linkless(driver string) bool {
	switch d := strings.ReplaceAll(driver, "_", "-"); d {
	case "", "uio-pci-generic", "igb-uio", "pci-stub":
		return true
	default:
		return strings.Contains(d, "vfio")
	}
}
