// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Parts of libvirt's protocol: a packet is its length, a header of six words, and a payload.
const (
	programRemote = 0x20008086
	programQEMU   = 0x20008087

	typeReply   = 1
	typeMessage = 2

	statusOK    = 0
	statusError = 1

	connectOpen = 1
	authList    = 66
	addresses   = 353

	agentCommand = 3 // in programQEMU

	headerSize = 7 * word
	serialAt   = 5 * word
)

// Packet and event limits. The guest controls its agent's replies and may have compromised the
// launcher.
const (
	maxMessage = 32<<20 + word // libvirt's own packet limit
	maxPacket  = 1 << 20       // ample for a domain with hundreds of devices
	maxAgent   = 1 << 20       // a guest agent reply with thousands of addresses
	maxSmall   = 64 << 10      // an event, or an error
	maxEvents  = 1000          // per second; a migration or hot-plug causes dozens
	buffered   = 1 << 8        // read buffer, enough for a few events
)

// fromGuest reports whether the guest agent produces the reply to c.
func (c call) fromGuest() bool {
	return c == call{programRemote, addresses} || c == call{programQEMU, agentCommand}
}

// limit returns the maximum size of a packet.
func limit(proc call, kind, status uint32) uint32 {
	switch {
	case kind == typeMessage || status == statusError:
		return maxSmall
	case proc.fromGuest():
		return maxAgent
	}
	return maxPacket
}

// replyShape returns the expected layout of a reply, or false for procedures that Conn never calls.
func replyShape(program, procedure uint32) (shape, bool) {
	const (
		getXML      = 14
		authPolkit  = 70
		getState    = 212
		listDomains = 273
		register    = 316
	)

	switch {
	case program == programQEMU && procedure == agentCommand:
		return "[s]", true // an optional string is a list of one
	case program != programRemote:
		return "", false
	}

	switch procedure {
	case connectOpen:
		return "", true
	case getXML:
		return "s", true
	case authList:
		return "[i]", true
	case getState:
		return "ii", true
	case listDomains:
		return "[sUi]i", true
	case register, authPolkit:
		return "i", true
	case addresses:
		return "[s[s][isi]]", true
	}
	return "", false
}

// guard validates packets from libvirt before go-libvirt decodes them, and closes the connection at
// the first invalid one. It discards event payloads and only calls event.
type guard struct {
	conn    net.Conn
	in      *bufio.Reader
	event   func()
	second  time.Time   // start of the current one-second window
	events  int         // events in that window
	replies chan []byte // validated replies
	last    int32       // serial number of the last reply

	writing  sync.Mutex
	sent     int32 // serial number of the last completely written request
	sentCall call  // its procedure

	mu    sync.Mutex
	cause error
	once  sync.Once
	done  chan struct{} // closed when nothing more can be read
}

// call identifies a remote procedure.
type call struct{ program, procedure uint32 }

func callOf(packet []byte) call {
	return call{binary.BigEndian.Uint32(packet[word:]), binary.BigEndian.Uint32(packet[3*word:])}
}

func newGuard(conn net.Conn, event func()) *guard {
	return &guard{conn: conn, in: bufio.NewReaderSize(conn, buffered), event: event, replies: make(chan []byte, 1), done: make(chan struct{})}
}

// readLoop reads packets until the connection ends.
func (g *guard) readLoop() {
	for {
		packet, err := g.readPacket()
		if err != nil {
			g.closeWith(err)
			return
		}
		if packet == nil {
			continue
		}
		select {
		case g.replies <- packet:
		case <-g.done:
			return
		}
	}
}

// writeTimeout only matters if the peer stops reading, because requests are small.
const writeTimeout = 10 * time.Second

// write sends a request. The lock holds back its reply until the write has succeeded: go-libvirt
// deadlocks on a reply to a request whose write failed.
func (g *guard) write(request []byte) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	if err := g.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := g.conn.Write(request)
	if err == nil {
		g.sent = int32(binary.BigEndian.Uint32(request[serialAt:]))
		g.sentCall = callOf(request)
	}
	return err
}

// lastRequest returns the only request that can be outstanding.
func (g *guard) lastRequest() (int32, call) {
	g.writing.Lock()
	defer g.writing.Unlock()
	return g.sent, g.sentCall
}

func (g *guard) closeWith(why error) {
	g.once.Do(func() {
		g.mu.Lock()
		g.cause = why
		g.mu.Unlock()
		_ = g.conn.Close()
		close(g.done)
	})
}

// err returns why the connection ended, or nil while it is open.
func (g *guard) err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cause
}

// readPacket returns the next reply, or nil for an event. It checks the size before allocating.
func (g *guard) readPacket() ([]byte, error) {
	var head [headerSize]byte
	if _, err := io.ReadFull(g.in, head[:word]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < headerSize || n > maxMessage {
		return nil, protocolError("a packet of %d bytes", n)
	}
	if _, err := io.ReadFull(g.in, head[word:]); err != nil {
		return nil, err
	}

	field := func(i int) uint32 { return binary.BigEndian.Uint32(head[i*word:]) }
	proc := callOf(head[:])
	kind := field(4)
	if maxSize := limit(proc, kind, field(6)); n > maxSize {
		if proc.fromGuest() {
			return g.skipOversized(head[:], n, maxSize)
		}
		return nil, protocolError("a packet of %d bytes (program %#x, procedure %d) exceeds the limit of %d", n, proc.program, proc.procedure, maxSize)
	}
	if kind == typeMessage {
		if _, err := g.in.Discard(int(n - headerSize)); err != nil {
			return nil, err
		}
		return nil, g.handleEvent()
	}

	packet := make([]byte, n)
	copy(packet, head[:])
	if _, err := io.ReadFull(g.in, packet[headerSize:]); err != nil {
		return nil, err
	}
	return g.check(packet)
}

// skipOversized replaces an oversized guest agent reply with an error reply, so that a guest cannot
// break the connection and hide domain events.
func (g *guard) skipOversized(head []byte, n, maxSize uint32) ([]byte, error) {
	text := fmt.Sprintf("the guest reports too many interfaces or addresses: its reply of %d bytes is larger than %d", n, maxSize)
	packet, err := g.check(errorPacket(head, text))
	if err != nil {
		return nil, err
	}
	if _, err := io.CopyN(io.Discard, g.in, int64(n-headerSize)); err != nil {
		return nil, err
	}
	return packet, nil
}

// errorPacket builds a libvirt error reply with the given header.
func errorPacket(head []byte, text string) []byte {
	const (
		code, domain, level = 39, 7, 2 // VIR_ERR_RPC, VIR_FROM_RPC, VIR_ERR_ERROR
		isThere             = 1
	)
	packet := bytes.Clone(head[:headerSize])
	binary.BigEndian.PutUint32(packet[6*word:], statusError)
	for _, v := range []uint32{code, domain, isThere, uint32(len(text))} {
		packet = binary.BigEndian.AppendUint32(packet, v)
	}
	packet = append(packet, text...)
	for len(packet)%word != 0 {
		packet = append(packet, 0)
	}
	packet = binary.BigEndian.AppendUint32(packet, level)
	binary.BigEndian.PutUint32(packet, uint32(len(packet)))
	return packet
}

// handleEvent signals an event. It fails on a flood, which would otherwise use up the agent's CPU.
func (g *guard) handleEvent() error {
	if now := time.Now(); now.Sub(g.second) >= time.Second {
		g.second = now
		g.events = 0
	}
	g.events++
	if g.events > maxEvents {
		return fmt.Errorf("libvirt sent more than %d events a second", maxEvents)
	}
	g.event()
	return nil
}

// check accepts only a well-formed reply to the last request. go-libvirt decodes a reply according to
// the request, and decodes any packet with an event's procedure number as that event.
func (g *guard) check(packet []byte) ([]byte, error) {
	field := func(i int) uint32 { return binary.BigEndian.Uint32(packet[i*word:]) }
	proc := callOf(packet)
	kind := field(4)
	serial := int32(field(5))
	status := field(6)
	payload := packet[headerSize:]
	sent, asked := g.lastRequest()
	s, known := replyShape(proc.program, proc.procedure)
	switch {
	case kind != typeReply || serial <= g.last || serial != sent:
		return nil, protocolError("unexpected packet (program %#x, procedure %d, type %d)", proc.program, proc.procedure, kind)
	case proc != asked || !known:
		return nil, protocolError("unrequested reply to procedure %d of program %#x", proc.procedure, proc.program)
	case status == statusError:
		// Code, domain, message presence, message and level. go-libvirt ignores the rest.
		if _, err := shape("iiisi").cut(payload); err != nil {
			return nil, protocolError("malformed error reply: %w", err)
		}
	case status != statusOK:
		return nil, protocolError("unexpected status %d", status)
	default:
		if err := s.validate(payload); err != nil {
			return nil, protocolError("malformed reply to procedure %d: %w", proc.procedure, err)
		}
	}
	g.last = serial
	return packet, nil
}

// protocolError describes a packet that libvirt should never send. It ends the connection.
func protocolError(format string, args ...any) error {
	return fmt.Errorf("invalid data from libvirt: %w; if it persists, report it with the libvirt version", fmt.Errorf(format, args...))
}
