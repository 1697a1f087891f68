// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/nftables"
)

func TestSilenceBlocksIPWithoutARPTables(t *testing.T) {
	kerneltest.Need(t)
	kerneltest.LoopbackUp(t)
	tables := nftables.In(func(f func() error) error { return f() }).WithoutARP()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if err := tables.Silence("lo", time.Minute); !errors.Is(err, unix.EOPNOTSUPP) {
		t.Errorf("Silence = %v, want EOPNOTSUPP for the pod's warning", err)
	}
	if _, err := conn.WriteTo([]byte{0}, conn.LocalAddr()); !errors.Is(err, unix.EPERM) {
		t.Errorf("in the silence, a packet gets %v, want EPERM", err)
	}

	if err := tables.EndSilence("lo"); err != nil {
		t.Errorf("EndSilence = %v, want no error", err)
	}
	if _, err := conn.WriteTo([]byte{0}, conn.LocalAddr()); err != nil {
		t.Errorf("after the silence, a packet gets %v, want no error", err)
	}
}
