// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// session is the net.Conn given to go-libvirt for one poll. A go-libvirt client takes several times
// the memory of the rest of a VM's state, so it is discarded between polls. The real connection stays
// open for events. Later sessions answer the handshake locally and offset their serial numbers, so
// libvirt sees one client.
type session struct {
	net.Conn   // supplies the methods that go-libvirt does not call
	guard      *guard
	serialBase int32         // the last serial number of earlier sessions
	local      chan []byte   // locally generated handshake replies
	closed     chan struct{} // closed by Close
	attached   chan struct{} // closed when ConnectToURI has returned
	opened     bool          // the last handshake reply was delivered
	pending    []byte        // unread part of the current packet
}

func (g *guard) session() *session {
	g.writing.Lock()
	defer g.writing.Unlock()
	return &session{
		Conn:       g.conn,
		guard:      g,
		serialBase: g.sent,
		local:      make(chan []byte, 1),
		closed:     make(chan struct{}),
		attached:   make(chan struct{}),
	}
}

// Read returns validated packets, then io.EOF. guard.err has the reason for the EOF.
func (s *session) Read(b []byte) (int, error) {
	if len(s.pending) == 0 {
		s.pending = s.next()
		if s.pending == nil {
			if s.opened {
				<-s.attached // an EOF during ConnectToURI races with go-libvirt's connection state
			}
			return 0, io.EOF
		}
		field := func(i int) uint32 { return binary.BigEndian.Uint32(s.pending[i*word:]) }
		s.opened = s.opened || (field(1) == programRemote && field(3) == connectOpen && field(6) == statusOK)
	}
	n := copy(b, s.pending)
	s.pending = s.pending[n:]
	return n, nil
}

func (s *session) next() []byte {
	select {
	case <-s.closed: // any pending reply belongs to the next session
		return nil
	default:
	}
	select {
	case packet := <-s.guard.replies:
		return s.shift(packet, -s.serialBase)
	case packet := <-s.local:
		return packet
	case <-s.closed:
		return nil
	case <-s.guard.done:
	}
	select { // deliver a reply that arrived before the connection closed
	case packet := <-s.guard.replies:
		return s.shift(packet, -s.serialBase)
	default:
		return nil
	}
}

// shift changes a packet's serial number.
func (s *session) shift(packet []byte, by int32) []byte {
	at := packet[serialAt:]
	binary.BigEndian.PutUint32(at, binary.BigEndian.Uint32(at)+uint32(by))
	return packet
}

// Write sends one request. go-libvirt always writes whole packets.
func (s *session) Write(b []byte) (int, error) {
	if len(b) < headerSize {
		return 0, errors.New("libvirt request is shorter than a packet header")
	}
	if answer := s.localReply(b); answer != nil {
		s.local <- answer
		return len(b), nil
	}
	if err := s.guard.write(s.shift(bytes.Clone(b), s.serialBase)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// localReply answers a handshake request that an earlier session already completed. It returns nil for
// other requests.
func (s *session) localReply(request []byte) []byte {
	field := func(i int) uint32 { return binary.BigEndian.Uint32(request[i*word:]) }
	if s.serialBase == 0 || field(1) != programRemote {
		return nil
	}
	answer := bytes.Clone(request[:headerSize])
	switch field(3) {
	case connectOpen:
	case authList:
		answer = binary.BigEndian.AppendUint32(answer, 0) // no authentication methods
	default:
		return nil
	}
	binary.BigEndian.PutUint32(answer, uint32(len(answer)))
	binary.BigEndian.PutUint32(answer[4*word:], typeReply)
	binary.BigEndian.PutUint32(answer[6*word:], statusOK)
	return answer
}

// Close ends the session and leaves the connection open.
func (s *session) Close() error {
	select {
	case <-s.closed:
	default:
		close(s.closed)
	}
	return nil
}
