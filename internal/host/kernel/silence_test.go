// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestKernelEndsSilenceByItself(t *testing.T) {
	ns := kerneltest.Netns(t)
	if err := ns.SetUp("lo", true); err != nil {
		t.Fatal(err)
	}
	conn, err := ns.ListenUDP(t.Context(), "lo", netip.MustParseAddrPort("127.0.0.1:9"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send := func() error {
		_, err := conn.WriteTo([]byte{0}, conn.LocalAddr())
		return err
	}
	if err := errors.Join(ns.SetSilent("lo", true), ns.SetSilent("other", false)); err != nil {
		t.Fatal(err)
	}
	if err := send(); !errors.Is(err, syscall.EPERM) {
		t.Errorf("got %v, want the packet dropped", err)
	}
	if err := ns.Silence("lo", 50*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	eventually.NoError(t, "the silence to expire", send)
	if err := ns.SetSilent(strings.Repeat("x", 300), true); err == nil {
		t.Error("want the kernel's error for a table name that is too long")
	}
}
