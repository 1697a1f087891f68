// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
)

// listen runs peer on the first connection and returns the socket's path. With a nil peer, clients can
// connect but are never accepted.
func listen(t *testing.T, peer func(net.Conn)) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "agent.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	if peer == nil {
		t.Cleanup(func() { l.Close() })
		return socket
	}
	done := make(chan struct{})
	t.Cleanup(func() {
		l.Close()
		<-done
	})
	go func() {
		defer close(done)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		peer(conn)
	}()
	return socket
}

func dial(t *testing.T, peer func(net.Conn)) *Client {
	t.Helper()
	c, err := Dial(t.Context(), listen(t, peer))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

var testRequest = PlanRequest{
	Conf:    []byte(`{"name":"m"}`),
	Sandbox: plan.Sandbox{ContainerID: "cid1", IfName: "eth0", Netns: "/run/netns/x"},
}

// noFile fails the test when a file is asked for.
func noFile(t *testing.T) func(plan.Need) plan.File {
	t.Helper()
	return func(n plan.Need) plan.File {
		t.Errorf("asked for %s", n)
		return plan.File{}
	}
}

func TestPlanWithNeeds(t *testing.T) {
	var seen []Request
	c := dial(t, func(conn net.Conn) {
		_ = Serve(conn, conn, func(req Request) Response {
			seen = append(seen, req)
			switch len(req.Plan.Files) {
			case 0:
				return Response{Need: []plan.Need{"confDir/a", "path//etc/b"}}
			case 2:
				return Response{Need: []plan.Need{"chain/c"}}
			}
			return Response{Plan: &plan.Plan{PodName: "web"}}
		})
	})

	var read []plan.Need
	p, err := c.Plan(t.Context(), testRequest, func(n plan.Need) plan.File {
		read = append(read, n)
		return plan.File{Found: true, Data: []byte("bytes of " + n)}
	})
	require.NoError(t, err)
	require.Equal(t, "web", p.PodName)
	assert.Equal(t, []plan.Need{"confDir/a", "path//etc/b", "chain/c"}, read)

	c.Close()
	require.Len(t, seen, 3)
	for i, want := range []string{"cid1-eth0/0", "cid1-eth0/1", "cid1-eth0/2"} {
		r := seen[i]
		assert.Equal(t, want, r.RequestID, "request %d", i)
		assert.Equal(t, 1, r.Version, "request %d", i)
		assert.Equal(t, "plan", r.Verb, "request %d", i)
		assert.Equal(t, `{"name":"m"}`, string(r.Plan.Conf), "request %d", i)
		assert.Equal(t, testRequest.Sandbox, r.Plan.Sandbox, "request %d", i)
	}

	last := seen[2].Plan.Files
	require.Len(t, last, 3)
	assert.EqualValues(t, "chain/c", last[2].Need)
	assert.Equal(t, "bytes of chain/c", string(last[2].Data))
	assert.Equal(t, "bytes of confDir/a", string(last[0].Data))
	assert.Empty(t, testRequest.Files, "the caller's request was changed")
}

// Each peer sends one kind of invalid response.
func TestPlanErrors(t *testing.T) {
	const id = `"requestID":"cid1-eth0/0"`
	reply := func(out string) func(net.Conn) {
		return func(conn net.Conn) {
			var req Request
			if Read(conn, &req) == nil {
				_, _ = io.WriteString(conn, out)
			}
		}
	}

	for name, c := range map[string]struct {
		peer func(net.Conn)
		code cnierr.Code
		text string // after the planner's name; a leading "=" is the whole text
	}{
		"planner's own error": {
			reply(frames(`{"version":1,` + id + `,"error":{"code":7,"msg":"pod a: bad","details":"more"}}`)),
			cnierr.Config, "=pod a: bad; more",
		},
		"error without code and text": {
			reply(frames(`{"version":1,` + id + `,"error":{}}`)), cnierr.Internal, " returned an error without a message",
		},
		"error to a request that it could not read": {
			reply(frames(`{"version":1,"requestID":"","error":{"code":100,"msg":"what?"}}`)), cnierr.Internal, "=what?",
		},
		"error of a planner that is too new": {
			reply(frames(`{"version":9,` + id + `,"error":{"code":11,"msg":"I know versions 8, 9"}}`)), cnierr.TryLater, "=I know versions 8, 9",
		},
		"plan of another version": {
			reply(frames(`{"version":9,` + id + `,"plan":{}}`)), cnierr.TryLater, ": response has protocol version 9, but weft-cni supports versions 1",
		},
		"wrong request ID": {
			reply(frames(`{"version":1,"requestID":"other","plan":{}}`)), cnierr.Internal, `: response has request ID "other", expected "cid1-eth0/0"`,
		},
		"plan without a request ID": {
			reply(frames(`{"version":1,"plan":{}}`)), cnierr.Internal, `: response has request ID "", expected "cid1-eth0/0"`,
		},
		"nothing in it": {
			reply(frames(`{"version":1,` + id + `}`)), cnierr.Internal, ": invalid response: expected exactly one of plan, need and error",
		},
		"plan and need": {
			reply(frames(`{"version":1,` + id + `,"plan":{},"need":["confDir/a"]}`)), cnierr.Internal, ": invalid response: expected exactly one of plan, need and error",
		},
		"plan and error": {
			reply(frames(`{"version":1,` + id + `,"plan":{},"error":{"code":7,"msg":"x"}}`)), cnierr.Internal, ": invalid response: expected exactly one of plan, need and error",
		},
		"garbage": {
			reply(frames(`<html>`)), cnierr.Internal,
			": invalid response: decode message: malformed planner message: invalid character '<' looking for beginning of value",
		},
		"oversized length": {
			reply("HTTP/1.1 400 Bad Request\r\n"), cnierr.Internal, ": invalid response: receive message of 1213486160 bytes: message is larger than 32 MiB",
		},
		"gone inside the message": {reply("\x00\x00\x00\x09{\"ver"), cnierr.TryLater, ": closed the connection without a response"},
		"gone inside the header":  {reply("\x00\x00"), cnierr.TryLater, ": closed the connection without a response"},
		"gone after the request":  {reply(""), cnierr.TryLater, ": closed the connection without a response"},
		"asks twice for one file": {
			reply(frames(`{"version":1,` + id + `,"need":["confDir/a","confDir/a"]}`)), cnierr.Internal, `: requested file "confDir/a" twice`,
		},
		"never has enough": {
			func(conn net.Conn) {
				_ = Serve(conn, conn, func(r Request) Response { return Response{Need: []plan.Need{plan.Need(r.RequestID)}} })
			}, cnierr.Internal, ": still requesting files after 8 rounds",
		},
	} {
		t.Run(name, func(t *testing.T) {
			client := dial(t, c.peer)
			p, err := client.Plan(t.Context(), testRequest, func(plan.Need) plan.File { return plan.File{} })

			e, ok := errors.AsType[*cnierr.Error](err)
			if !ok || p != nil {
				t.Fatalf("plan %+v, error %v; want a CNI error", p, err)
			}
			want, whole := strings.CutPrefix(c.text, "=")
			if !whole {
				want = client.name + want
			}
			if e.Code != c.code || e.Error() != want {
				t.Errorf("code %d %q\nwant %d %q", e.Code, e.Error(), c.code, want)
			}
		})
	}
}

func TestPlanHoldsItsDeadline(t *testing.T) {
	silent := func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }
	trickle := func(conn net.Conn) { // partial data must not extend the deadline
		for {
			if _, err := io.WriteString(conn, "\x00"); err != nil {
				return
			}
			var one [1]byte
			_ = conn.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
			if _, err := conn.Read(one[:]); errors.Is(err, io.EOF) {
				return
			}
		}
	}
	big := testRequest
	big.Conf = make([]byte, 1<<20)

	for name, c := range map[string]struct {
		peer func(net.Conn)
		req  PlanRequest
	}{"silent": {silent, testRequest}, "trickling header": {trickle, testRequest}, "deaf": {nil, big}} {
		for _, how := range []string{"deadline", "cancel"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				client := dial(t, c.peer)
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				if how == "cancel" {
					cancel()
					ctx, cancel = context.WithCancel(t.Context())
					time.AfterFunc(50*time.Millisecond, cancel)
				}
				defer cancel()

				_, err := client.Plan(ctx, c.req, noFile(t))
				e, ok := errors.AsType[*cnierr.Error](err)
				if name == "trickling header" && ok && e.Code == cnierr.Internal {
					return // four zero bytes form an empty, invalid frame
				}
				if !ok || e.Code != cnierr.TryLater || !strings.HasSuffix(e.Error(), ": timed out waiting for a response") {
					t.Errorf("error %v", err)
				}
			})
		}
	}

	t.Run("already past", func(t *testing.T) {
		client := dial(t, silent)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := client.Plan(ctx, testRequest, noFile(t))
		if e, ok := errors.AsType[*cnierr.Error](err); !ok || e.Code != cnierr.TryLater || !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
	})
}

func TestPlanRejectsUnsendableRequest(t *testing.T) {
	client := dial(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	req := testRequest
	req.Conf = make([]byte, MaxMessage/4*3) // base64 grows it by a third
	_, err := client.Plan(t.Context(), req, noFile(t))
	if e, ok := errors.AsType[*cnierr.Error](err); !ok || e.Code != cnierr.Config || !errors.Is(err, ErrTooLarge) {
		t.Errorf("error %v, want code 7", err)
	}
}

func TestDialErrors(t *testing.T) {
	dir := t.TempDir()
	dead := filepath.Join(dir, "dead.sock")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: dead})
	require.NoError(t, err)
	l.SetUnlinkOnClose(false)
	l.Close()
	for name, c := range map[string]struct {
		socket string
		cause  error
	}{
		"no socket":     {filepath.Join(dir, "none.sock"), syscall.ENOENT},
		"no listener":   {dead, syscall.ECONNREFUSED},
		"name too long": {"/" + strings.Repeat("a", 200), syscall.EINVAL},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Dial(t.Context(), c.socket)
			e, ok := errors.AsType[*cnierr.Error](err)
			require.True(t, ok, "got the error %v", err)
			assert.Equal(t, cnierr.TryLater, e.Code)
			assert.Equal(t, "planner at "+c.socket+": connect: "+c.cause.Error(), e.Error())
			assert.ErrorIs(t, err, c.cause)
		})
	}
}

// Dial retries while the listen backlog is full.
func TestDialWaitsForABusyPeer(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "busy.sock")
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	if err := errors.Join(syscall.Bind(fd, &syscall.SockaddrUnix{Name: socket}), syscall.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	first, err := Dial(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	if c, err := Dial(ctx, socket); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("second dial: %v, %v; want to wait until the deadline", c, err)
	}

	// Free the backlog while the third client waits.
	time.AfterFunc(20*time.Millisecond, func() {
		if conn, _, err := syscall.Accept(fd); err == nil {
			syscall.Close(conn)
		}
	})
	third, err := Dial(t.Context(), socket)
	if err != nil {
		t.Fatalf("third dial: %v", err)
	}
	third.Close()
}
