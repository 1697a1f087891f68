// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"
)

// A frame yields only an address that it contains, and no frame causes a panic.
func FuzzSenderAddr(f *testing.F) {
	mac := []byte{2, 0, 0, 0, 0, 1}
	v6 := netip.MustParseAddr("fd00::7").AsSlice()
	f.Add(slices.Concat(mac, mac, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1}, mac, []byte{192, 0, 2, 7}, make([]byte, 10)))
	for _, kind := range []byte{neighbourSolicitation, neighbourAdvertisement} {
		frame := slices.Concat(mac, mac, []byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 24, 58, 255}, make([]byte, 32), []byte{kind, 0, 0, 0, 0, 0, 0, 0}, v6)
		f.Add(frame)
		f.Add(frame[:len(frame)-1])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		addr := senderAddr(slices.Clip(frame), mac)
		if !bytes.Contains(frame, addr.AsSlice()) || addr.Is4() && !bytes.Contains(frame, slices.Concat(mac, addr.AsSlice())) {
			t.Errorf("got %s from %x, want an address that the frame claims", addr, frame)
		}
	})
}
