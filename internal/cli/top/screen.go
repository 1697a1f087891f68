// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package top

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// This file redraws a full-screen terminal view until the user quits.
//
// Run uses the alternate screen and raw mode, and restores the terminal however it ends, including
// when the draw function panics.

// ErrNoTerminal is returned when input or output is redirected.
var ErrNoTerminal = errors.New("is not a terminal")

// ANSI control sequences.
const (
	begin      = "\x1b[?1049h\x1b[?7l\x1b[?25l\x1b[2J" // alternate screen, no wrapping, hide cursor, clear
	end        = "\x1b[?25h\x1b[?7h\x1b[?1049l"
	home       = "\x1b[H"
	clearLine  = "\x1b[K"
	clearBelow = "\x1b[J"
)

// Used when the terminal reports no size.
const (
	defaultWidth  = 80
	defaultHeight = 24
)

// Run calls draw at each interval and after a resize, until the user presses q or Ctrl-C, ctx ends, or
// draw fails. Quitting cancels draw's context. draw must respect the given size.
func Run(ctx context.Context, in, out *os.File, every time.Duration, draw func(ctx context.Context, width, height int) ([]string, error)) (err error) {
	if !term.IsTerminal(int(out.Fd())) {
		return fmt.Errorf("%s %w", out.Name(), ErrNoTerminal)
	}
	restore, err := rawMode(in)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restore()) }()

	ctx, cancel := context.WithCancel(ctx)
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)
	defer signal.Stop(resized)
	keys, err := readKeys(ctx, in, cancel)
	if err != nil {
		cancel()
		return err
	}
	defer func() {
		cancel()
		<-keys
	}()

	if _, err := out.WriteString(begin); err != nil {
		return fmt.Errorf("draw on %s: %w", out.Name(), err)
	}
	defer out.WriteString(end) //nolint:errcheck // the terminal may be closed

	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		width, height := size(out)
		lines, err := draw(ctx, width, height)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := out.Write(frame(lines)); err != nil {
			return fmt.Errorf("draw on %s: %w", out.Name(), err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case <-resized:
		}
	}
}

// frame returns the bytes that replace the screen's contents. It omits the final newline, which would
// scroll.
func frame(lines []string) []byte {
	var b bytes.Buffer
	b.WriteString(home)
	for i, line := range lines {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(line + clearLine)
	}
	b.WriteString(clearBelow)
	return b.Bytes()
}

func size(out *os.File) (width, height int) {
	width, height, err := term.GetSize(int(out.Fd()))
	if err != nil || width == 0 || height == 0 {
		return defaultWidth, defaultHeight
	}
	return width, height
}

// rawMode makes the terminal deliver each key at once, without echo. Ctrl-C and Ctrl-Z
// become ordinary keys, so the shell never inherits the alternate screen.
func rawMode(in *os.File) (restore func() error, err error) {
	fd := int(in.Fd())
	state, err := term.MakeRaw(fd)
	if err != nil {
		return nil, fmt.Errorf("%s %w", in.Name(), ErrNoTerminal)
	}
	return func() error { return term.Restore(fd, state) }, nil
}

// readKeys calls quit when the user quits or the terminal closes. It closes the returned channel once
// it has stopped reading, soon after ctx ends.
func readKeys(ctx context.Context, in *os.File, quit func()) (<-chan struct{}, error) {
	// Making the terminal non-blocking would affect other processes, so poll it together with a pipe
	// that is closed on cancellation.
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("read keys from %s: %w", in.Name(), err)
	}
	stop := context.AfterFunc(ctx, func() { w.Close() })

	over := make(chan struct{})
	go func() {
		defer close(over)
		defer r.Close()
		defer quit()
		defer stop()

		key := make([]byte, 16)
		for {
			fds := []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}, {Fd: int32(r.Fd()), Events: unix.POLLIN}}
			_, err := unix.Poll(fds, -1)
			switch {
			case errors.Is(err, unix.EINTR):
				continue
			case err != nil || fds[1].Revents != 0:
				return
			}
			n, err := unix.Read(int(in.Fd()), key)
			if err != nil || n == 0 || bytes.ContainsAny(key[:n], "qQ\x03") {
				return
			}
		}
	}()
	return over, nil
}
