// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/weftnet/weft/internal/errtext"
)

// Input limits. They bound the memory that a hostile guest or a compromised launcher can consume.
const (
	maxText      = 8 << 20 // bytes of a domain's XML
	maxElements  = 1 << 16 // XML elements; about five times what 1,000 interfaces need
	maxDevices   = 1024    // NICs per domain, and SR-IOV devices per domain
	maxGuestText = 1 << 20 // bytes of a guest agent's reply
	maxRecords   = 4096    // interfaces of a guest
	maxGuestIPs  = 2048    // addresses read per guest interface, as in libvirt
	maxSkipped   = 16      // skipped elements that are reported individually
	maxDesc      = 200     // bytes of a guest agent's error message
)

// Only these parts of the domain XML are decoded, so errors elsewhere in it do not matter.
type (
	hostDevXML struct {
		Alias *libvirtxml.DomainAlias `xml:"alias"`
	}
	channelXML struct {
		Target *libvirtxml.DomainChannelTargetVirtIO `xml:"target"`
	}
)

type interfaceXML struct {
	Alias  *libvirtxml.DomainAlias         `xml:"alias"`
	MAC    *libvirtxml.DomainInterfaceMAC  `xml:"mac"`
	Link   *libvirtxml.DomainInterfaceLink `xml:"link"`
	Target *struct {
		Dev string `xml:"dev,attr"`
	} `xml:"target"`
	Driver *struct {
		Queues string `xml:"queues,attr"`
	} `xml:"driver"`
}

// FromXML parses a libvirt domain. A parse error is returned in Domain.Err, and unusable elements in
// Domain.Skipped. The guest fields are left unset.
func FromXML(text []byte) *Domain {
	if len(text) > maxText {
		return &Domain{Err: fmt.Errorf("domain XML has %d bytes, more than %d", len(text), maxText)}
	}
	r := domainReader{Decoder: xml.NewDecoder(bytes.NewReader(text)), into: &Domain{}}
	r.CharsetReader = func(string, io.Reader) (io.Reader, error) { return nil, errors.New("only UTF-8 is supported") }
	if err := r.domain(); err != nil {
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("no root element: %w", err)
		}
		return &Domain{Err: fmt.Errorf("domain XML: %w", err)}
	}
	if r.unreported > 0 {
		r.into.Skipped = append(r.into.Skipped, fmt.Sprintf("skipped %d more elements", r.unreported))
	}
	return r.into
}

// domainReader streams the XML, so that ignored elements take no memory.
type domainReader struct {
	*xml.Decoder
	into       *Domain
	elements   int
	unreported int // skipped elements beyond maxSkipped
}

func (r *domainReader) domain() error {
	var path []string // the two outermost open elements
	for depth := 0; ; {
		token, err := r.Token()
		if err != nil {
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			r.elements++
			if r.elements > maxElements {
				return fmt.Errorf("there are more than %d elements", maxElements)
			}
			if depth == 0 && t.Name.Local != "domain" {
				return fmt.Errorf("expected element type <domain> but have <%s>", clip(t.Name.Local))
			}
			if depth == 2 && path[1] == "devices" {
				if done, err := r.device(&t); err != nil {
					return err
				} else if done {
					continue
				}
			}
			if depth < 2 {
				path = append(path[:depth], t.Name.Local)
			}
			depth++
		case xml.EndElement:
			depth--
			if depth == 0 {
				return nil
			}
		}
	}
}

// device consumes an interface, hostdev or channel element. For others it returns false.
func (r *domainReader) device(start *xml.StartElement) (done bool, err error) {
	switch start.Name.Local {
	case "interface":
		var x interfaceXML
		err = r.DecodeElement(&x, start)
		r.addNIC(&x)
	case "hostdev":
		var x hostDevXML
		err = r.DecodeElement(&x, start)
		r.addHostDevice(&x)
	case "channel":
		var x channelXML
		err = r.DecodeElement(&x, start)
		if x.Target != nil && x.Target.Name == "org.qemu.guest_agent.0" {
			r.into.Channel = x.Target.State
		}
	default:
		return false, nil
	}
	return true, err
}

func (r *domainReader) skip(format string, args ...any) {
	if len(r.into.Skipped) == maxSkipped {
		r.unreported++
		return
	}
	r.into.Skipped = append(r.into.Skipped, fmt.Sprintf(format, args...))
}

func (r *domainReader) addHostDevice(x *hostDevXML) {
	if x.Alias == nil || len(r.into.HostDevices) == maxDevices {
		return
	}
	if name, ok := strings.CutPrefix(strings.TrimPrefix(x.Alias.Name, "ua-"), "sriov-"); ok && name != "" {
		r.into.HostDevices = append(r.into.HostDevices, HostDevice{Name: name})
	}
}

func (r *domainReader) addNIC(x *interfaceXML) {
	n := NIC{Queues: 1, LinkState: "up"}
	if x.MAC != nil {
		n.MAC = x.MAC.Address
	}
	if x.Alias != nil {
		n.Name = strings.TrimPrefix(x.Alias.Name, "ua-")
	}

	if n.Name == "" {
		r.skip("skipped the interface with MAC %q: it has no alias", clip(n.MAC))
		return
	}
	if len(r.into.Interfaces) == maxDevices {
		r.skip("skipped interface %s: the limit is %d", clip(n.Name), maxDevices)
		return
	}

	if x.Target != nil {
		n.Target = x.Target.Dev
	}
	if x.Link != nil && x.Link.State == "down" {
		n.LinkState = "down"
	}
	if x.Driver != nil && x.Driver.Queues != "" {
		q, err := strconv.ParseUint(x.Driver.Queues, 10, 31)
		if err != nil {
			r.skip("invalid queue count %q on interface %s", clip(x.Driver.Queues), clip(n.Name))
		}
		n.Queues = int32(max(1, min(q, math.MaxInt32)))
	}
	r.into.Interfaces = append(r.into.Interfaces, n)
}

// guestJSON is a record of the agent's guest-network-get-interfaces.
type guestJSON struct {
	Name string   `json:"name"`
	MAC  string   `json:"hardware-address"`
	IPs  guestIPs `json:"ip-addresses"`
}

type guestIPs []string

// UnmarshalJSON decodes at most maxGuestIPs addresses.
func (i *guestIPs) UnmarshalJSON(text []byte) error {
	*i = nil
	return eachJSON(text, func(dec *json.Decoder) error {
		var a struct {
			IP string `json:"ip-address"`
		}
		if err := dec.Decode(&a); err != nil {
			return err
		}
		*i = append(*i, a.IP)
		if len(*i) == maxGuestIPs {
			return errStop
		}
		return nil
	})
}

// errStop ends eachJSON early without an error.
var errStop = errors.New("stop reading")

// plainJSON removes Go type names from a JSON type error.
func plainJSON(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case !ok:
		return err
	case wrong.Field == "":
		return fmt.Errorf("unexpected JSON %s", wrong.Value)
	}
	return fmt.Errorf("%s: cannot unmarshal %s", errtext.Path(wrong.Field), wrong.Value)
}

// eachJSON calls element to decode each item of a JSON list. null counts as an empty list.
func eachJSON(text []byte, element func(*json.Decoder) error) error {
	if bytes.Equal(text, []byte("null")) {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	if open, err := dec.Token(); err != nil {
		return err
	} else if open != json.Delim('[') {
		return errors.New("expected a list")
	}
	for dec.More() {
		if err := element(dec); errors.Is(err, errStop) {
			return nil
		} else if err != nil {
			return err
		}
	}
	if _, err := dec.Token(); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected text after the list")
	}
	return nil
}

// FromGuest parses the reply to guest-network-get-interfaces, with or without its {"return": …}
// wrapper. It returns nil for null, and a non-nil slice for any list.
func FromGuest(text []byte) ([]GuestInterface, error) {
	if len(text) > maxGuestText {
		return nil, fmt.Errorf("the guest reports too many interfaces or addresses: its reply has %d bytes, more than %d", len(text), maxGuestText)
	}

	text = bytes.TrimSpace(text)
	if len(text) > 0 && text[0] == '{' {
		var wrapped struct {
			Return json.RawMessage `json:"return"`
			Error  struct {
				Desc string `json:"desc"`
			} `json:"error"`
		}
		if err := json.Unmarshal(text, &wrapped); err != nil {
			return nil, fmt.Errorf("guest interfaces: %w", plainJSON(err))
		}
		if wrapped.Return == nil && wrapped.Error.Desc != "" {
			return nil, fmt.Errorf("guest agent error: %s", truncate(wrapped.Error.Desc, maxDesc))
		}
		if wrapped.Return == nil {
			return nil, errors.New("guest interfaces: the reply has no return field")
		}
		text = wrapped.Return
	}
	if bytes.Equal(text, []byte("null")) {
		return nil, nil
	}

	guest := []GuestInterface{}
	err := eachJSON(text, func(dec *json.Decoder) error {
		if len(guest) == maxRecords {
			return fmt.Errorf("more than %d interfaces", maxRecords)
		}
		var r guestJSON
		if err := dec.Decode(&r); err != nil {
			return err
		}
		guest = append(guest, GuestInterface{Name: r.Name, MAC: r.MAC, IPs: r.IPs})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("guest interfaces: %w", plainJSON(err))
	}
	return guest, nil
}
