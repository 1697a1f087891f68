// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/vmistatus"
)

func TestShape(t *testing.T) {
	huge := libvirttest.U32(nil, 0xffffffff)
	for name, c := range map[string]struct {
		shape shape
		data  []byte
		fits  bool
	}{
		"word":                 {"i", libvirttest.U32(nil, 5), true},
		"short word":           {"i", []byte{1, 2, 3}, false},
		"string":               {"s", libvirttest.Str(nil, "abcde"), true},
		"string without end":   {"s", libvirttest.U32(nil, 5), false},
		"string of any length": {"s", huge, false},
		"list":                 {"[i]", libvirttest.U32(libvirttest.U32(libvirttest.U32(nil, 2), 1), 2), true},
		"list of any length":   {"[[s]]", append(huge, huge...), false},
		"list in a list":       {"[s[s][isi]]", append(libvirttest.Str(libvirttest.U32(nil, 1), "lo"), make([]byte, 8)...), true},
		"more":                 {"i", libvirttest.U32(libvirttest.U32(nil, 1), 2), false},
		"nothing":              {"", nil, true},
	} {
		if err := c.shape.validate(c.data); (err == nil) != c.fits {
			t.Errorf("%s: validate() = %v, want success %t", name, err, c.fits)
		}
	}
}

// An invalid packet closes the connection with a reason.
func TestGuard(t *testing.T) {
	for name, c := range map[string]struct {
		sent []byte
		want string // error substring; empty if the packet is delivered
	}{
		"an error of an event":   {libvirttest.Packet(programRemote, 322, typeReply, 1, statusError, libvirttest.Failure(1, "x")), "unrequested reply"},
		"another question's":     {libvirttest.Packet(programRemote, 14, typeReply, 1, 0, libvirttest.Str(nil, "\xff\xff\xff\xff")), "unrequested reply"},
		"answer":                 {libvirttest.Packet(programRemote, 212, typeReply, 1, 0, libvirttest.U32(libvirttest.U32(nil, 1), 0)), ""},
		"error":                  {libvirttest.Packet(programRemote, 212, typeReply, 1, statusError, libvirttest.Failure(42, "no domain")), ""},
		"error without text":     {libvirttest.Packet(programRemote, 212, typeReply, 1, statusError, make([]byte, 8)), "malformed"},
		"shorter than a header":  {libvirttest.U32(nil, 4), "a packet of 4 bytes"},
		"longer than libvirt's":  {libvirttest.U32(nil, maxMessage+1), "a packet of 33554437 bytes"},
		"XML too long":           {libvirttest.Packet(programRemote, 14, typeReply, 1, 0, make([]byte, maxPacket)), "a packet of 1048604 bytes"},
		"an event too long":      {libvirttest.Packet(programRemote, 318, typeMessage, 0, 0, make([]byte, 64<<10)), "a packet of 65564 bytes"},
		"an error too long":      {libvirttest.Packet(programRemote, 212, typeReply, 1, statusError, libvirttest.Failure(1, strings.Repeat("x", 64<<10))), "a packet of 65"},
		"addresses unasked":      {libvirttest.Packet(programRemote, 353, typeReply, 1, 0, make([]byte, maxAgent)), "unrequested reply"},
		"an agent's message":     {libvirttest.Packet(programQEMU, 3, typeMessage, 1, 0, make([]byte, maxAgent)), "unexpected packet"},
		"truncated addresses":    {libvirttest.Packet(programRemote, 353, typeReply, 1, 0, make([]byte, maxAgent))[:maxAgent], "EOF"},
		"too many records":       {libvirttest.Packet(programRemote, 353, typeReply, 1, 0, append(libvirttest.U32(nil, 2049), make([]byte, 12*2049)...)), "list of 2049"},
		"too many addresses":     {libvirttest.Packet(programRemote, 353, typeReply, 1, 0, append(libvirttest.U32(append(libvirttest.U32(nil, 1), make([]byte, 8)...), 2049), make([]byte, 12*2049)...)), "list of 2049"},
		"event flood":            {bytes.Repeat(libvirttest.Packet(programRemote, 318, typeMessage, 0, 0, make([]byte, 40)), 2000), "events a second"},
		"counts beyond the end":  {libvirttest.Packet(programRemote, 353, typeReply, 1, 0, libvirttest.U32(nil, 0x7fffffff)), "counts"},
		"unrequested procedure":  {libvirttest.Packet(programRemote, 999, typeReply, 1, 0, nil), "unrequested reply"},
		"unknown procedure":      {libvirttest.Packet(programRemote, 999, typeReply, 1, 0, nil), "unrequested reply"},
		"another RPC program":    {libvirttest.Packet(7, 1, typeReply, 1, 0, nil), "unrequested reply"},
		"a call":                 {libvirttest.Packet(programRemote, 1, 0, 1, 0, nil), "unexpected packet"},
		"a stream":               {libvirttest.Packet(programRemote, 14, typeReply, 1, 2, nil), "status 2"},
		"the same answer again":  {libvirttest.Packet(programRemote, 212, typeReply, 0, 0, libvirttest.U32(libvirttest.U32(nil, 1), 0)), "unexpected packet"},
		"an answer too early":    {libvirttest.Packet(programRemote, 212, typeReply, 2, 0, libvirttest.U32(libvirttest.U32(nil, 1), 0)), "unexpected packet"},
		"event, then the answer": {append(libvirttest.Packet(programRemote, 318, typeMessage, 0, 0, make([]byte, 40)), libvirttest.Packet(programRemote, 316, typeReply, 1, 0, libvirttest.U32(nil, 1))...), ""},
	} {
		t.Run(name, func(t *testing.T) {
			here, there := net.Pipe()
			events := 0
			g := newGuard(here, func() { events++ })
			session := g.session()
			close(session.attached)
			g.sent = 1
			g.sentCall = call{programRemote, 212}
			if asked := map[string]uint32{"truncated addresses": 353, "too many records": 353, "too many addresses": 353, "counts beyond the end": 353, "a stream": 14, "event, then the answer": 316, "unknown procedure": 999}[name]; asked != 0 {
				g.sentCall.procedure = asked
			}

			go g.readLoop()
			go func() {
				_, _ = there.Write(c.sent)
				there.Close()
			}()
			got, _ := io.ReadAll(session)
			why := g.err()

			if c.want != "" {
				if len(got) > 0 || why == nil || !strings.Contains(why.Error(), c.want) {
					t.Errorf("%d bytes delivered, the reason is %v; want %q", len(got), why, c.want)
				}
				return
			}
			last := c.sent
			if events == 1 {
				last = c.sent[headerSize+40:]
			}
			if !bytes.Equal(got, last) {
				t.Errorf("%d bytes delivered, want %d; the reason is %v", len(got), len(last), why)
			}
		})
	}
}

// No input may cause a panic or a hang.
func FuzzConn(f *testing.F) {
	f.Add(libvirttest.Packet(programRemote, 66, typeReply, 1, 0, libvirttest.U32(nil, 0)))
	f.Add(libvirttest.Packet(programRemote, 66, typeReply, 1, statusError, libvirttest.Failure(1, "x")))
	f.Add(append(libvirttest.Packet(programRemote, 66, typeReply, 1, 0, libvirttest.U32(nil, 0)), libvirttest.Packet(programRemote, 1, typeReply, 2, 0, nil)...))
	f.Add(conversation())
	f.Fuzz(func(t *testing.T, sent []byte) {
		here, there := net.Pipe()
		go answer(there, sent)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c, err := Dial(ctx, here, "qemu:///system", func() {})
		if err == nil {
			if all, err := c.Domains(ctx); err == nil && len(all) > 0 {
				_, _ = c.Read(ctx, all[0], Snapshot{}, time.Unix(1, 0))
			}
			_ = c.Close()
		}
		if ctx.Err() != nil {
			t.Fatal("the call hung")
		}
	})
}

// answer sends one packet of sent after each request, because the guard rejects early replies. Then it
// closes c.
func answer(c net.Conn, sent []byte) {
	defer c.Close()
	for len(sent) > 0 {
		request := make([]byte, headerSize)
		if _, err := io.ReadFull(c, request); err != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint32(request))-headerSize); err != nil {
			return
		}
		for isMessage := true; isMessage && len(sent) > 0; { // events do not count as replies
			n := len(sent)
			isMessage = false
			if n >= headerSize {
				isMessage = binary.BigEndian.Uint32(sent[4*word:]) == typeMessage
				if size := binary.BigEndian.Uint32(sent); size >= headerSize && int64(size) < int64(n) {
					n = int(size)
				}
			}
			if _, err := c.Write(sent[:n]); err != nil {
				return
			}
			sent = sent[n:]
		}
	}
}

// conversation returns libvirt's replies for one complete poll.
func conversation() (all []byte) {
	serial := uint32(0)
	say := func(procedure uint32, payload []byte) {
		serial++
		all = append(all, libvirttest.Packet(programRemote, procedure, typeReply, serial, statusOK, payload)...)
	}
	say(authList, libvirttest.U32(nil, 0))
	say(connectOpen, nil)
	for id := range uint32(5) {
		say(316, libvirttest.U32(nil, id)) // events
	}
	domain := append(libvirttest.Str(libvirttest.U32(nil, 1), "ns_vm"), make([]byte, 16)...)
	say(273, libvirttest.U32(libvirttest.U32(domain, 7), 1))
	say(212, libvirttest.U32(libvirttest.U32(nil, 1), 0))
	say(14, libvirttest.Str(nil, libvirttest.XML("ns_vm", "connected")))
	say(353, libvirttest.U32(libvirttest.U32(libvirttest.Str(libvirttest.U32(nil, 1), "eth0"), 0), 0))
	return all
}

// The fuzz seed must be valid, or fuzzing would stop at the handshake.
func TestConversation(t *testing.T) {
	here, there := net.Pipe()
	go answer(there, conversation())
	c, err := Dial(t.Context(), here, "qemu:///system", func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	d, err := c.Find(t.Context(), "ns_vm")
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.Read(t.Context(), d, Snapshot{}, time.Unix(1, 0))
	if want := []vmistatus.GuestInterface{{Name: "eth0"}}; err != nil || !cmp.Equal(want, s.Domain.Guest) {
		t.Errorf("got %+v, %v; want the guest interfaces %+v", s, err, want)
	}
}

func TestRead(t *testing.T) {
	f := libvirttest.New("ns_vm")
	c, err := Dial(t.Context(), f.Dial(), "qemu:///system", nil)
	require.NoError(t, err)
	defer c.Close()
	d, err := c.Find(t.Context(), "ns_vm")
	require.NoError(t, err)
	_, err = c.Find(t.Context(), "other")
	assert.Error(t, err, "Find succeeded for an unknown domain")

	s, err := c.Read(t.Context(), d, Snapshot{}, time.Unix(1, 0))
	require.NoError(t, err)
	want := []vmistatus.GuestInterface{{Name: "eth0", MAC: "02:00:00:00:00:01", IPs: []string{"10.0.0.5"}}}
	assert.Equal(t, want, s.Domain.Guest, "the guest's interfaces")
	assert.Equal(t, vmistatus.AgentConnected, s.Domain.Agent)
	assert.Equal(t, Running, s.State)
	assert.WithinDuration(t, time.Unix(1, 0), s.GuestAt, 0)

	// A failed source reports its error and keeps its previous data.
	f.Set(func() { f.XML = "<domain>" })
	broken, err := c.Read(t.Context(), d, s, time.Unix(2, 0))
	require.NoError(t, err)
	require.Error(t, broken.Domain.Err)
	assert.Len(t, broken.Domain.Guest, 1)

	f.Set(func() {
		f.XML = libvirttest.XML("ns_vm", "connected")
		f.Guest = func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "agent not responding"), statusError }
	})
	mute, err := c.Read(t.Context(), d, s, time.Unix(3, 0))
	require.NoError(t, err)
	require.Error(t, mute.Domain.GuestErr)
	assert.Equal(t, vmistatus.AgentSilent, mute.Domain.Agent)
	assert.Len(t, mute.Domain.Guest, 1)
	assert.WithinDuration(t, time.Unix(1, 0), mute.GuestAt, 0)

	f.Set(func() { f.State = 3 })
	before := f.AgentCalls()
	paused, err := c.Read(t.Context(), d, s, time.Unix(4, 0))
	require.NoError(t, err)
	assert.Equal(t, Paused, paused.State)
	assert.Equal(t, vmistatus.AgentSilent, paused.Domain.Agent)
	assert.Equal(t, before, f.AgentCalls(), "a paused guest's agent must not be called")
}

// Guest falls back to the raw command after a libvirt error, but not after a guest agent error.
func TestRawCommandFallback(t *testing.T) {
	const (
		internal, noSupport, unresponsive = 1, 3, 86
		old                               = `{"return": [{"name": "eth0", "hardware-address": "02:00:00:00:00:01", "ip-addresses": [{"ip-address": "10.0.0.6"}]}]}`
	)

	for name, c := range map[string]struct {
		code   uint32
		itself string
		asked  int
		want   string // substring of the addresses or the error
	}{
		"libvirt lacks the call":               {noSupport, old, 2, "10.0.0.6"},
		"libvirt refuses a part of the answer": {internal, old, 2, "10.0.0.6"},
		"libvirt refuses commands too":         {noSupport, "", 2, "the call fails"},
		"the agent's own answer is broken":     {noSupport, `{"return": [`, 2, "guest interfaces: "},
		"the agent is off and does not answer": {unresponsive, old, 1, "the call fails"},
	} {
		t.Run(name, func(t *testing.T) {
			f := libvirttest.New("ns_vm")
			f.RawReply = c.itself
			f.Guest = func(bool) ([]byte, uint32) { return libvirttest.Failure(c.code, "the call fails"), statusError }
			conn, err := Dial(t.Context(), f.Dial(), "qemu:///system", nil)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			d, err := conn.Find(t.Context(), "ns_vm")
			if err != nil {
				t.Fatal(err)
			}

			got := ""
			guest, err := conn.Guest(t.Context(), d)
			if err != nil {
				got = err.Error()
			} else if len(guest) == 1 {
				got = strings.Join(guest[0].IPs, " ")
			}
			if !strings.Contains(got, c.want) || f.AgentCalls() != c.asked {
				t.Errorf("%q with %d calls, want %q with %d", got, f.AgentCalls(), c.want, c.asked)
			}
		})
	}
}

// An oversized guest reply is an error, and the connection still delivers events and later replies.
func TestAnswerTooLarge(t *testing.T) {
	huge := strings.Repeat("x", maxAgent)

	for name, c := range map[string]struct {
		guest  func(bool) ([]byte, uint32)
		itself string
		asked  int
	}{
		"addresses":                    {func(bool) ([]byte, uint32) { return libvirttest.Str(libvirttest.U32(nil, 1), huge), statusOK }, "", 1},
		"as large as libvirt sends it": {func(bool) ([]byte, uint32) { return make([]byte, maxMessage-headerSize), statusOK }, "", 1},
		"an error":                     {func(bool) ([]byte, uint32) { return libvirttest.Failure(1, huge), statusError }, "", 1},
		"the agent itself":             {func(bool) ([]byte, uint32) { return libvirttest.Failure(3, "no such call"), statusError }, huge, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := libvirttest.New("ns_vm")
			f.Guest = c.guest
			f.RawReply = c.itself
			events := make(chan struct{}, 1)
			conn, err := Dial(t.Context(), f.Dial(), "qemu:///system", func() { events <- struct{}{} })
			require.NoError(t, err)
			defer conn.Close()
			d, err := conn.Find(t.Context(), "ns_vm")
			require.NoError(t, err)

			s, err := conn.Read(t.Context(), d, Snapshot{}, time.Unix(1, 0))
			want := "is larger than"
			if c.asked > 1 {
				want = "no such call" // the first error is reported
			}
			require.NoError(t, err)
			require.ErrorContains(t, s.Domain.GuestErr, want)
			require.Equal(t, c.asked, f.AgentCalls())

			conn.Idle()
			f.SendEvent()
			<-events
			f.Set(func() { f.Addresses("10.0.0.7") })
			s, err = conn.Read(t.Context(), d, s, time.Unix(2, 0))
			require.NoError(t, err, "the next answer on the same connection")
			assert.Len(t, s.Domain.Guest, 1, "the next answer on the same connection")
			assert.NoError(t, s.Domain.GuestErr, "the next answer on the same connection")
		})
	}
}

// A closed session whose reader is still running must not consume the next session's reply.
func TestOldSessionTakesNothing(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	g := newGuard(here, nil)
	for range 100 { // select picks at random among ready cases
		old := g.session()
		old.Close()
		g.replies <- make([]byte, headerSize)
		if old.next() != nil {
			t.Fatal("the closed session consumed a reply")
		}
		<-g.replies
	}
}

// An idle connection delivers events and can be used again.
func TestIdle(t *testing.T) {
	f := libvirttest.New("ns_vm")
	events := make(chan struct{}, 1)
	c, err := Dial(t.Context(), f.Dial(), "qemu:///system", func() { events <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 3 {
		d, err := c.Find(t.Context(), "ns_vm")
		if err != nil {
			t.Fatal(err)
		}
		if s, err := c.Read(t.Context(), d, Snapshot{}, time.Unix(1, 0)); err != nil || s.Domain.Agent != vmistatus.AgentConnected {
			t.Errorf("Read() = %+v, %v; want a connected guest agent", s, err)
		}
		c.Idle()
		c.Idle()
		f.SendEvent()
		<-events
	}
	f.Drop()
	<-c.Done()
	if _, err := c.Find(t.Context(), "ns_vm"); err == nil {
		t.Error("Find succeeded on a closed connection")
	}
}
