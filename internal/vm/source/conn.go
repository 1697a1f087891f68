// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	libvirt "github.com/digitalocean/go-libvirt"

	"github.com/weftnet/weft/vmistatus"
)

// Conn is a connection to libvirt. It is not safe for concurrent calls.
type Conn struct {
	guard   *guard
	uri     string
	session *session
	lib     *libvirt.Libvirt // nil while idle; see session
}

// Dial opens uri over conn and takes ownership of conn. If event is not nil, it is called from another
// goroutine for each domain event.
func Dial(ctx context.Context, conn net.Conn, uri string, event func()) (*Conn, error) {
	g := newGuard(conn, func() {
		if event != nil {
			event()
		}
	})
	go g.readLoop()
	c := &Conn{guard: g, uri: uri}
	err := c.do(ctx, "connect to "+uri, func() error { return nil })
	if err == nil && event != nil {
		err = c.subscribe(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// dialer hands an existing connection to go-libvirt.
type dialer struct{ conn net.Conn }

// Dial implements socket.Dialer.
func (d dialer) Dial() (net.Conn, error) { return d.conn, nil }

// nicMACChange is an event ID that older libvirt versions reject.
const nicMACChange = 27

func (c *Conn) subscribe(ctx context.Context) error {
	for _, id := range []libvirt.DomainEventID{
		libvirt.DomainEventIDLifecycle, libvirt.DomainEventIDAgentLifecycle,
		libvirt.DomainEventIDDeviceAdded, libvirt.DomainEventIDDeviceRemoved, nicMACChange,
	} {
		err := c.do(ctx, "subscribe to events", func() error {
			_, err := c.lib.ConnectDomainEventCallbackRegisterAny(int32(id), nil)
			return err
		})
		if err != nil && id != nicMACChange {
			return err
		}
	}
	return nil
}

// do runs one call. When ctx ends it closes the connection, the only way to interrupt go-libvirt.
func (c *Conn) do(ctx context.Context, what string, call func() error) error {
	stop := context.AfterFunc(ctx, func() { c.guard.closeWith(context.Cause(ctx)) })
	defer stop()
	err := c.attach()
	if err == nil {
		err = call()
	}
	if err == nil {
		return nil
	}
	if why := c.guard.err(); why != nil {
		err = why // go-libvirt saw only EOF
	}
	return fmt.Errorf("%s: %w", what, err)
}

// attach starts a session unless one is active.
func (c *Conn) attach() error {
	if c.lib != nil {
		return nil
	}
	c.session = c.guard.session()
	c.lib = libvirt.NewWithDialer(dialer{c.session})
	defer close(c.session.attached)
	return c.lib.ConnectToURI(libvirt.ConnectURI(c.uri))
}

// Idle frees the go-libvirt client until the next call. Events are still delivered.
func (c *Conn) Idle() {
	if c.lib != nil {
		_ = c.session.Close() // it always succeeds
		c.session, c.lib = nil, nil
	}
}

// Done is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.guard.done }

// Close closes the socket without notifying libvirt. It always returns nil.
func (c *Conn) Close() error {
	c.guard.closeWith(net.ErrClosed)
	return nil
}

// Domain identifies a libvirt domain.
type Domain = libvirt.Domain

// maxDomains is more than a node runs; a launcher's libvirt has one.
const maxDomains = 1 << 10

// Domains lists the active domains.
func (c *Conn) Domains(ctx context.Context) ([]Domain, error) {
	var all []Domain
	err := c.do(ctx, "list domains", func() (err error) {
		all, _, err = c.lib.ConnectListAllDomains(1, libvirt.ConnectListDomainsActive)
		return err
	})
	if err == nil && len(all) > maxDomains {
		err = fmt.Errorf("list domains: there are %d, more than %d", len(all), maxDomains)
	}
	return all, err
}

// State is the run state of a domain.
type State uint8

// Domain states.
const (
	Unknown State = iota
	Running
	Paused // includes suspended; the guest agent cannot respond
	Off
)

// String returns the state's name.
func (s State) String() string {
	switch s {
	case Running:
		return "running"
	case Paused:
		return "paused"
	case Off:
		return "off"
	default:
		return "unknown"
	}
}

// State returns the run state of d.
func (c *Conn) State(ctx context.Context, d Domain) (State, error) {
	var state int32
	err := c.do(ctx, "get the state of "+d.Name, func() (err error) {
		state, _, err = c.lib.DomainGetState(d, 0)
		return err
	})
	switch libvirt.DomainState(state) {
	case libvirt.DomainRunning, libvirt.DomainBlocked:
		return Running, err
	case libvirt.DomainPaused, libvirt.DomainPmsuspended:
		return Paused, err
	case libvirt.DomainShutdown, libvirt.DomainShutoff, libvirt.DomainCrashed:
		return Off, err
	default:
		return Unknown, err
	}
}

// XML returns the live definition of d.
func (c *Conn) XML(ctx context.Context, d Domain) ([]byte, error) {
	var text string
	err := c.do(ctx, "read the XML of "+d.Name, func() (err error) {
		text, err = c.lib.DomainGetXMLDesc(d, 0)
		return err
	})
	return []byte(text), err
}

const guestCommand = `{"execute":"guest-network-get-interfaces"}`

// Guest returns the guest's interfaces from virDomainInterfaceAddresses. If libvirt lacks that call or
// rejects part of the reply, it falls back to the raw command, which marks the domain as tainted.
func (c *Conn) Guest(ctx context.Context, d Domain) ([]vmistatus.GuestInterface, error) {
	const agent = 1 // VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT
	var all []libvirt.DomainInterface
	err := c.do(ctx, "query the guest agent", func() (err error) {
		all, err = c.lib.DomainInterfaceAddresses(d, agent, 0)
		return err
	})
	if err != nil {
		if !refused(err) {
			return nil, err
		}
		answer, direct := c.command(ctx, d)
		if direct != nil {
			return nil, err // the first error is more specific
		}
		return vmistatus.FromGuest([]byte(answer))
	}
	guest := make([]vmistatus.GuestInterface, 0, len(all))
	for _, i := range all {
		g := vmistatus.GuestInterface{Name: i.Name}
		if len(i.Hwaddr) > 0 {
			g.MAC = i.Hwaddr[0]
		}
		for _, a := range i.Addrs {
			g.IPs = append(g.IPs, a.Addr)
		}
		guest = append(guest, g)
	}
	return guest, nil
}

// refused reports whether err comes from libvirt rather than from the guest agent.
func refused(err error) bool {
	if errors.Is(err, libvirt.ErrUnsupported) {
		return true
	}
	e, ok := errors.AsType[libvirt.Error](err)
	if !ok {
		return false
	}
	code := libvirt.ErrorNumber(e.Code)
	return code == libvirt.ErrNoSupport || code == libvirt.ErrInternalError
}

// commandTimeout is how long libvirt waits for the guest agent's reply to a raw command.
const commandTimeout = 5 * time.Second

// GuestWithTimeout is Guest for a guest agent that is shared with KubeVirt. A domain runs one guest
// agent job at a time, and closing our connection does not cancel it, so a hung call would block
// KubeVirt's probes and freezes. Only the raw command takes a timeout. Its taint is harmless here,
// because KubeVirt sends raw commands too.
func (c *Conn) GuestWithTimeout(ctx context.Context, d Domain) ([]vmistatus.GuestInterface, error) {
	reply, err := c.command(ctx, d)
	if err != nil {
		return nil, err
	}
	return vmistatus.FromGuest([]byte(reply))
}

func (c *Conn) command(ctx context.Context, d Domain) (string, error) {
	const seconds = int32(commandTimeout / time.Second)
	var answer libvirt.OptString
	err := c.do(ctx, "query the guest agent", func() (err error) {
		answer, err = c.lib.QEMUDomainAgentCommand(d, guestCommand, seconds, 0)
		return err
	})
	if err != nil || len(answer) == 0 {
		return "", cmp.Or(err, errors.New("the guest agent sent an empty reply"))
	}
	return answer[0], nil
}

// GuestJSON encodes interfaces in the guest agent's format, which vmistatus.FromGuest parses.
func GuestJSON(guest []vmistatus.GuestInterface) ([]byte, error) {
	type address struct {
		IP   string `json:"ip-address"`
		Type string `json:"ip-address-type"`
	}
	type record struct {
		Name string    `json:"name"`
		MAC  string    `json:"hardware-address,omitempty"`
		IPs  []address `json:"ip-addresses,omitempty"`
	}
	all := make([]record, len(guest))
	for i, g := range guest {
		all[i] = record{Name: g.Name, MAC: g.MAC}
		for _, ip := range g.IPs {
			kind := "ipv4"
			if strings.Contains(ip, ":") {
				kind = "ipv6"
			}
			all[i].IPs = append(all[i].IPs, address{ip, kind})
		}
	}
	return json.Marshal(all)
}
