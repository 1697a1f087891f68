// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dummy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
)

const (
	kind       = "dummy" // the kernel's link kind
	markPrefix = "weft-"
	markSuffix = "-dummy"
	mtu        = 1500 // the kernel's default
)

// saved identifies a claim's link.
type saved struct {
	Mark string           `json:"mark,omitempty"`
	MAC  net.HardwareAddr `json:"mac,omitempty"`
}

// newSaved chooses a mark and a MAC address.
func newSaved() saved {
	b := make([]byte, 4)
	_, _ = rand.Read(b) // never fails
	return saved{MAC: device.RandomMAC(), Mark: markPrefix + hex.EncodeToString(b)}
}

func parseSaved(data device.Saved) (saved, error) {
	var s saved
	if len(data) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return saved{}, fmt.Errorf("read the saved state of a dummy link: %w", err)
	}
	return s, nil
}

// altName is the permanent mark. It differs from the link's initial name, which the kernel would
// reject as an alternative name.
func (s saved) altName() string { return s.Mark + markSuffix }

// isMark recognizes the mark of any claim.
func isMark(name string) bool {
	return strings.HasPrefix(name, markPrefix) && strings.HasSuffix(name, markSuffix)
}

// matches reports whether a link belongs to the claim. An adopted claim has no mark, so name and MAC
// address must match its status entry.
func (s saved) matches(d Device, link kernel.Link) bool {
	switch {
	case link.Kind != kind:
		return false
	case s.Mark == "":
		return link.Name == d.IfName && d.HWAddr != "" && strings.EqualFold(link.MAC.String(), d.HWAddr)
	}
	return link.Name == s.Mark || slices.Contains(link.AltNames, s.altName()) ||
		(len(s.MAC) != 0 && slices.Equal(link.MAC, s.MAC))
}

func (s saved) find(d Device, links []kernel.Link) (kernel.Link, error) {
	for _, link := range links {
		if s.matches(d, link) {
			return link, nil
		}
	}
	return kernel.Link{}, fmt.Errorf("find the link of %s: %w", d.IfName, kernel.ErrNoLink)
}

func (s saved) hostState(d Device) kernel.LinkState {
	if s.Mark == "" {
		mac, err := net.ParseMAC(d.HWAddr)
		if err != nil {
			mac = nil // keep the link's address
		}
		return kernel.LinkState{Name: d.IfName, MAC: mac, MTU: cmp.Or(d.MTU, mtu)}
	}
	return kernel.LinkState{
		Name:     d.IfName,
		AltNames: []string{s.altName()},
		MAC:      s.MAC,
		MTU:      mtu,
		Flags:    &kernel.LinkFlags{NoARP: true, NoMulticast: true}, // the dummy driver's defaults
	}
}

// checkNameFree fails if an unrelated link has the device's name.
func (s saved) checkNameFree(d Device, links []kernel.Link) error {
	for _, link := range links {
		if s.matches(d, link) {
			continue
		}
		if link.Name == d.IfName || slices.Contains(link.AltNames, d.IfName) {
			return fmt.Errorf("create dummy link %s: the name is taken by host link %s (kind %s, index %d)",
				d.IfName, link.Name, link.Kind, link.Index)
		}
	}
	return nil
}

// Inspect chooses the link's mark and checks that its name is free.
func (m *Manager) Inspect(dev device.Device, _ v2alpha1.DeviceConfig) (device.Saved, error) {
	d, _, err := read(dev, nil)
	if err != nil {
		return nil, err
	}
	links, err := m.conf.Kernel.Links(kernel.Namespace{})
	if err != nil {
		return nil, err
	}
	s := newSaved()
	if err := s.checkNameFree(d, links); err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// Setup creates the link or finishes creating it.
func (m *Manager) Setup(
	_ context.Context, dev device.Device, _ v2alpha1.DeviceConfig, data device.Saved,
) (device.Device, error) {
	d, s, err := read(dev, data)
	if err != nil {
		return nil, err
	}
	host := kernel.Namespace{}
	links, err := m.conf.Kernel.Links(host)
	if err != nil {
		return nil, err
	}
	if err := s.checkNameFree(d, links); err != nil {
		return nil, err
	}
	link, err := s.find(d, links)
	if errors.Is(err, kernel.ErrNoLink) {
		if link, err = m.add(s, d); err != nil {
			return nil, err
		}
	}
	if link, err = m.complete(s, d, link); err != nil {
		return nil, err
	}
	return Device{IfName: d.IfName, HWAddr: link.MAC.String(), MTU: link.MTU, Flags: flags(link)}, nil
}

// add creates the link under its mark, or under its final name for an adopted claim.
func (m *Manager) add(s saved, d Device) (kernel.Link, error) {
	link, err := m.conf.Kernel.AddDummy(kernel.Namespace{}, cmp.Or(s.Mark, d.IfName))
	if err != nil {
		return kernel.Link{}, fmt.Errorf("create dummy link %s: %w", d.IfName, err)
	}
	return link, nil
}

// complete sets the MAC address and mark. It renames last, so the final name never appears without the
// mark.
func (m *Manager) complete(s saved, d Device, link kernel.Link) (kernel.Link, error) {
	host := kernel.Namespace{}
	want := s.hostState(d)
	want.Up = link.Up
	if len(want.MAC) == 0 {
		want.MAC = link.MAC
	}
	if made := link.Name; made == s.Mark {
		want.Name = made
	}
	done, err := m.conf.Kernel.Restore(host, link.Index, want)
	if err == nil && want.Name != d.IfName {
		err = m.conf.Kernel.Rename(host, link.Index, d.IfName)
		done.Name = d.IfName
	}
	if err != nil {
		return kernel.Link{}, errors.Join(fmt.Errorf("configure dummy link %s: %w", d.IfName, err),
			m.conf.Kernel.Remove(host, link.Index))
	}
	return done, nil
}

// Free deletes the claim's link.
func (m *Manager) Free(
	_ context.Context, dev device.Device, _ v2alpha1.DeviceConfig, data device.Saved,
) error {
	d, s, err := read(dev, data)
	if err != nil {
		return err
	}
	defer m.Rescan()
	host := kernel.Namespace{}
	links, err := m.conf.Kernel.Links(host)
	if err != nil {
		return err
	}
	link, err := s.find(d, links)
	if errors.Is(err, kernel.ErrNoLink) {
		return nil // never created, or destroyed with its sandbox or by a reboot
	}
	err = m.conf.Kernel.Remove(host, link.Index)
	if err != nil && !errors.Is(err, kernel.ErrNoLink) && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove dummy link %s: %w", d.IfName, err)
	}
	return nil
}

// flags formats a link's flags like package net. Dummy links always support broadcast.
func flags(link kernel.Link) string {
	all := net.FlagBroadcast
	if link.Up {
		all |= net.FlagUp
	}
	if link.Running {
		all |= net.FlagRunning
	}
	return all.String()
}
