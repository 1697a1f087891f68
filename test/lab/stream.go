// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"
)

// Stream is a TCP connection to an echo server, which carries a byte ten times a second until it is closed.
type Stream struct {
	net.Conn

	echoed atomic.Int64
	broken context.Context // its cause is the connection's error
}

// OpenStream connects from the control plane's network namespace, and retries until the server accepts.
func (cp *ControlPlane) OpenStream(ctx context.Context, address string) (*Stream, error) {
	s := new(Stream)
	limited, cancel := context.WithTimeoutCause(ctx, readyTimeout, errors.New("timed out"))
	defer cancel()
	if err := poll(limited, func() (err error) {
		s.Conn, err = cp.box.DialContext(limited, "tcp", address)
		return err
	}); err != nil {
		return nil, err
	}
	broken, fail := context.WithCancelCause(ctx)
	s.broken = broken
	context.AfterFunc(broken, func() { s.Close() })
	go func() { fail(s.echo()) }()
	return s, nil
}

func (s *Stream) echo() error {
	b := []byte{0}
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		if _, err := s.Write(b); err != nil {
			return err
		}
		if _, err := s.Read(b); err != nil {
			return err
		}
		s.echoed.Add(1)
	}
}

// Flows waits until the connection has carried more data. It fails if the connection has broken.
func (s *Stream) Flows() error {
	ctx, cancel := context.WithTimeoutCause(s.broken, readyTimeout, errors.New("timed out"))
	defer cancel()
	want := s.echoed.Load() + 5
	return poll(ctx, func() error {
		if s.echoed.Load() < want {
			return fmt.Errorf("no data from %s", s.RemoteAddr())
		}
		return nil
	})
}
