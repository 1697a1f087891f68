// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package libvirttest provides a fake libvirt daemon for faults that a real one will not produce on
// demand, and for tests that need hundreds of VMs or a simulated clock.
//
// It shares no protocol code with package source, so that each checks the other. test/lab/vmi tests
// against a real libvirt.
package libvirttest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"time"
)

// Fake serves domains that all have the same state. Once it is serving, change its fields only inside
// Set.
type Fake struct {
	State    uint32
	XML      string
	Guest    func(raw bool) ([]byte, uint32) // returns the payload and status of a guest agent reply
	RawReply string                          // if set, overrides Guest for the raw guest agent command
	Silent   bool                            // no request is answered
	Stuck    string                          // requests for this domain are not answered
	Mute     bool                            // guest agent requests are not answered
	TimesOut bool                            // with Mute, a raw command fails after the timeout that it requested

	mu     sync.Mutex
	asked  int
	dialed int
	names  []string
	conns  []net.Conn
}

// New returns a Fake whose domains are running, each with one NIC and one guest address.
func New(name string, more ...string) *Fake {
	f := &Fake{State: 1, XML: XML(name, "connected"), names: append([]string{name}, more...)}
	f.Addresses("10.0.0.5")
	return f
}

// XML returns a domain definition with the given guest agent channel state.
func XML(name, channel string) string {
	return `<domain><name>` + name + `</name><devices><interface type='ethernet'><mac address='02:00:00:00:00:01'/><alias name='ua-default'/></interface>` +
		`<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='` + channel + `'/></channel></devices></domain>`
}

const (
	programRemote = 0x20008086
	programQEMU   = 0x20008087
	typeReply     = 1
	typeMessage   = 2
	statusError   = 1
	headerSize    = 28
	connectOpen   = 1
	internalError = 1
	unresponsive  = 86
	agentCommand  = 3 // in programQEMU

	agentAddresses = 353
)

// Set runs change under the Fake's lock.
func (f *Fake) Set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// SetDomains replaces the list of active domains.
func (f *Fake) SetDomains(names ...string) { f.Set(func() { f.names = names }) }

// AgentCalls returns the number of guest agent requests so far.
func (f *Fake) AgentCalls() (n int) {
	f.Set(func() { n = f.asked })
	return n
}

// Dialed returns the number of connections so far.
func (f *Fake) Dialed() (n int) {
	f.Set(func() { n = f.dialed })
	return n
}

// Addresses sets the addresses that the guest agent reports.
func (f *Fake) Addresses(ips ...string) {
	f.Guest = func(raw bool) ([]byte, uint32) {
		if raw {
			var list []string
			for _, ip := range ips {
				list = append(list, `{"ip-address":"`+ip+`"}`)
			}
			return Str(U32(nil, 1), `{"return":[{"name":"eth0","hardware-address":"02:00:00:00:00:01","ip-addresses":[`+strings.Join(list, ",")+`]}]}`), 0
		}
		var p []byte
		p = U32(p, 1)
		p = Str(p, "eth0")
		p = U32(p, 1)
		p = Str(p, "02:00:00:00:00:01")
		p = U32(p, uint32(len(ips)))
		for _, ip := range ips {
			p = U32(p, 0)
			p = Str(p, ip)
			p = U32(p, 24)
		}
		return p, 0
	}
}

// U32 appends a number to a payload.
func U32(p []byte, v uint32) []byte { return binary.BigEndian.AppendUint32(p, v) }

// Str appends an XDR string to a payload.
func Str(p []byte, s string) []byte {
	p = U32(p, uint32(len(s)))
	p = append(p, s...)
	for len(p)%4 != 0 {
		p = append(p, 0)
	}
	return p
}

// Failure is the payload of an error.
func Failure(code uint32, text string) []byte {
	return U32(U32(U32(Str(U32(U32(U32(nil, code), 10), 1), text), 2), 0), 0)
}

// Packet builds a libvirt RPC packet.
func Packet(program, procedure, kind, serial, status uint32, payload []byte) []byte {
	p := U32(nil, uint32(headerSize+len(payload)))
	for _, v := range []uint32{program, 1, procedure, kind, serial, status} {
		p = U32(p, v)
	}
	return append(p, payload...)
}

// Dial returns an in-memory connection to the Fake.
func (f *Fake) Dial() net.Conn {
	here, there := net.Pipe()
	f.Set(func() {
		f.conns = append(f.conns, there)
		f.dialed++
	})
	go f.Serve(there)
	return here
}

// Drop ends all connections.
func (f *Fake) Drop() {
	f.Set(func() {
		for _, c := range f.conns {
			c.Close()
		}
		f.conns = nil
	})
}

// SendEvent sends a domain event on every connection.
func (f *Fake) SendEvent() {
	f.mu.Lock()
	conns := f.conns
	f.mu.Unlock()
	for _, c := range conns {
		_, _ = c.Write(Packet(programRemote, 318, typeMessage, 0, 0, make([]byte, 40)))
	}
}

// Serve handles requests until c is closed.
func (f *Fake) Serve(c net.Conn) {
	defer c.Close()
	opened := false
	for {
		head := make([]byte, headerSize)
		if _, err := io.ReadFull(c, head); err != nil {
			return
		}
		field := func(i int) uint32 { return binary.BigEndian.Uint32(head[i*4:]) }
		request := make([]byte, max(0, int64(field(0))-headerSize))
		if _, err := io.ReadFull(c, request); err != nil {
			return
		}

		payload, status, ok := f.answer(field(1), field(3), request)
		if field(1) == programRemote && field(3) == connectOpen {
			if opened { // real libvirt rejects a second open too
				payload = Failure(internalError, "connection is already open")
				status = statusError
			}
			opened = true
		}
		if timeout := f.commandTimeout(field(1), request); !ok && timeout > 0 {
			time.Sleep(timeout)
			payload = Failure(unresponsive, "Guest agent is not responding")
			status = statusError
			ok = true
		}

		if !ok {
			continue
		}
		if _, err := c.Write(Packet(field(1), field(3), typeReply, field(5), status, payload)); err != nil {
			return
		}
	}
}

// commandTimeout reads the timeout of a raw command, which precedes the flags at its end.
func (f *Fake) commandTimeout(program uint32, request []byte) (timeout time.Duration) {
	f.Set(func() {
		if f.TimesOut && program == programQEMU {
			timeout = time.Duration(int32(binary.BigEndian.Uint32(request[len(request)-8:]))) * time.Second
		}
	})
	return timeout
}

func (f *Fake) answer(program, procedure uint32, request []byte) (payload []byte, status uint32, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// A request about a domain starts with its name.
	if f.Silent || f.Stuck != "" && bytes.HasPrefix(request, Str(nil, f.Stuck)) {
		return nil, 0, false
	}
	agents := program == programQEMU && procedure == agentCommand || program == programRemote && procedure == agentAddresses
	if agents {
		f.asked++
	}
	switch {
	case agents && f.Mute:
		return nil, 0, false
	case program == programQEMU && procedure == agentCommand:
		if f.RawReply == "" {
			payload, status = f.Guest(true)
			return payload, status, true
		}
		return Str(U32(nil, 1), f.RawReply), 0, true
	}
	return f.remote(procedure)
}

// remote handles the procedures of programRemote.
func (f *Fake) remote(procedure uint32) (payload []byte, status uint32, ok bool) {
	switch procedure {
	case 66:
		return U32(nil, 0), 0, true
	case 212:
		return U32(U32(nil, f.State), 0), 0, true
	case 14:
		return Str(nil, f.XML), 0, true
	case 273:
		p := U32(nil, uint32(len(f.names)))
		for i, name := range f.names {
			p = U32(append(Str(p, name), make([]byte, 16)...), uint32(7+i))
		}
		return U32(p, uint32(len(f.names))), 0, true
	case 316:
		return U32(nil, 1), 0, true
	case agentAddresses:
		p, s := f.Guest(false)
		return p, s, true
	}
	return nil, 0, true
}

// AddNIC gives the domain a second NIC, unless it has one, and sets the address that the guest reports for it.
func (f *Fake) AddNIC(ip string) {
	const nic = "<interface type='ethernet'><mac address='02:00:00:00:00:02'/><alias name='ua-data'/></interface>"
	reply := Str(U32(nil, 1), `{"return":[
		{"name":"eth0","hardware-address":"02:00:00:00:00:01","ip-addresses":[{"ip-address":"10.0.0.5"}]},
		{"name":"eth1","hardware-address":"02:00:00:00:00:02","ip-addresses":[{"ip-address":"`+ip+`"}]}]}`)
	f.Set(func() {
		if !strings.Contains(f.XML, nic) {
			f.XML = strings.Replace(f.XML, "<channel", nic+"<channel", 1)
		}
		f.Guest = func(bool) ([]byte, uint32) { return reply, 0 }
	})
}
