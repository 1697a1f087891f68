// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package selection

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// key is one key of an element and how its value, never null, gets into it.
type key struct {
	name string
	set  func(e *Element, raw json.RawMessage) error
}

// table has the keys of docs/development/cni-rules.md 1.7. interfaceRequest comes after interface, because it
// counts only where that is absent.
func (p *parser) table() []key {
	return []key{
		{"name", text(func(e *Element) *string { return &e.Name })},
		{"namespace", text(func(e *Element) *string { return &e.Namespace })},
		{"interface", text(func(e *Element) *string { return &e.Interface })},
		{"interfaceRequest", setInterfaceRequest},
		{"ips", setIPs},
		{"mac", setMAC},
		{"infiniband-guid", setGUID},
		{"deviceID", text(func(e *Element) *string { return &e.DeviceID })},
		{"cni-args", p.setCNIArgs},
		{"default-route", setDefaultRoute},
		{"ipam-claim-reference", text(func(e *Element) *string { return &e.IPAMClaimReference })},
		{"portMappings", p.setPortMappings},
		{"bandwidth", p.setBandwidth},
	}
}

// object reads one element of the JSON form.
func (p *parser) object(o *netconf.Object) {
	p.elements = append(p.elements, Element{Index: p.index})
	e := &p.elements[len(p.elements)-1]
	p.known(p.values, o, "", p.names)
	for i, raw := range p.values {
		if raw == nil {
			continue
		}
		if err := p.keys[i].set(e, raw); err != nil {
			p.fault("."+p.names[i], "%w", err)
		}
	}
	if e.IPAMClaimReference != "" {
		p.warn(".ipam-claim-reference", "has no effect: Weft does not use IPAMClaims")
	}
	if e.IPs != nil && len(e.IPs) == 0 {
		p.warn(".ips", "asks for nothing; it counts as absent")
	}
	p.splitName(e)
	p.checkNames(e, ".namespace", ".name", ".interface")
}

// known gives the values of the known keys in the order of names, and warns of the others.
func (p *parser) known(values []json.RawMessage, o *netconf.Object, field string, names []string) {
	netconf.Known(values, o, names, func(key, text string) { p.warn(field+"."+key, "%s", text) })
}

// splitName takes "namespace/name" in the key name apart.
func (p *parser) splitName(e *Element) {
	ns, name, ok := strings.Cut(e.Name, "/")
	if !ok || strings.Contains(name, "/") {
		return
	}
	if e.Namespace != "" && e.Namespace != ns {
		p.fault(".name", "%s has another namespace than the key namespace, %s", cnierr.Quote(e.Name), cnierr.Quote(e.Namespace))
	}
	e.Namespace, e.Name, e.SplitName = ns, name, true
}

func text(at func(*Element) *string) func(*Element, json.RawMessage) error {
	return func(e *Element, raw json.RawMessage) (err error) {
		*at(e), err = netconf.Decode[string](raw, "a string")
		return err
	}
}

func setInterfaceRequest(e *Element, raw json.RawMessage) error {
	name, err := netconf.Decode[string](raw, "a string")
	if err == nil && e.Interface == "" {
		e.Interface = name
	}
	return err
}

func setIPs(e *Element, raw json.RawMessage) error {
	list, err := netconf.Strings(raw)
	if err != nil {
		return err
	}
	for i, s := range list {
		var addr netip.Addr
		var err error
		if strings.Contains(s, "/") {
			var p netip.Prefix
			p, err = netip.ParsePrefix(s)
			addr = p.Addr()
		} else {
			addr, err = netip.ParseAddr(s)
		}
		switch {
		case err != nil || strings.Contains(s, "%"):
			return fmt.Errorf("[%d] %s is no IP address, with or without a prefix length", i, cnierr.Quote(s))
		case addr.IsUnspecified() || addr.IsMulticast():
			return fmt.Errorf("[%d] %s cannot be the address of an interface", i, cnierr.Quote(s))
		}
	}
	e.IPs = list
	return nil
}

func setMAC(e *Element, raw json.RawMessage) error {
	s, err := netconf.Decode[string](raw, "a string")
	if err != nil || s == "" {
		return err
	}
	mac, err := hardwareAddress(s, 6)
	switch {
	case err != nil:
		return fmt.Errorf("%s %w", cnierr.Quote(s), err)
	case mac[0]&1 == 1:
		return fmt.Errorf("%s is a group address, no interface can have it", cnierr.Quote(s))
	case mac == [maxAddress]byte{}:
		return fmt.Errorf("%s is no address that an interface can have", cnierr.Quote(s))
	}
	e.MAC = s
	return nil
}

func setGUID(e *Element, raw json.RawMessage) error {
	s, err := netconf.Decode[string](raw, "a string")
	if err != nil || s == "" {
		return err
	}
	if _, err := hardwareAddress(s, 8); err != nil {
		return fmt.Errorf("%s %w", cnierr.Quote(s), err)
	}
	e.InfinibandGUID = s
	return nil
}

// setCNIArgs warns of keys that are written twice. What is inside them is the plugin's.
func (p *parser) setCNIArgs(e *Element, raw json.RawMessage) error {
	if err := p.inner.Reset(raw); err != nil {
		return err
	}
	e.CNIArgs = raw
	times := map[string]int{}
	for _, key := range p.inner.Keys() {
		if times[key]++; times[key] == 2 {
			p.warn(".cni-args."+cnierr.Bound(key, maxShown), "is written twice; the last one counts")
		}
	}
	return nil
}

// maxShown bounds a key of cni-args in a warning.
const maxShown = 64

func setDefaultRoute(e *Element, raw json.RawMessage) error {
	list, err := netconf.Strings(raw)
	if err != nil {
		return err
	}
	gateways := make([]netip.Addr, 0, len(list))
	for i, s := range list {
		addr, err := netip.ParseAddr(s)
		if err != nil || addr.Zone() != "" {
			return fmt.Errorf("[%d] %s is no IP address", i, cnierr.Quote(s))
		}
		if addr = addr.Unmap(); addr.IsUnspecified() || addr.IsMulticast() || addr.IsLoopback() {
			return fmt.Errorf("[%d] %s cannot be a gateway", i, cnierr.Quote(s))
		}
		gateways = append(gateways, addr)
	}
	e.DefaultRoute = gateways
	return nil
}

// setPortMappings reads the list of that name; absent protocols are TCP, as in Kubernetes.
func (p *parser) setPortMappings(e *Element, raw json.RawMessage) error {
	elements, err := netconf.Elements(raw)
	for i, raw := range elements {
		field := fmt.Sprintf(".portMappings[%d]", i)
		if err := p.inner.Reset(raw); err != nil {
			p.fault(field, "%w", err)
			continue
		}
		e.PortMappings = append(e.PortMappings, p.portMapping(field, &p.inner))
	}
	return err
}

func (p *parser) portMapping(field string, o *netconf.Object) PortMapping {
	m := PortMapping{Protocol: "tcp"}
	var values [4]json.RawMessage
	p.known(values[:], o, field, []string{"hostPort", "containerPort", "protocol", "hostIP"})
	m.HostPort = p.port(field+".hostPort", values[0])
	m.ContainerPort = p.port(field+".containerPort", values[1])
	if raw := values[2]; raw != nil {
		s, err := netconf.Decode[string](raw, "a string")
		if s = strings.ToLower(s); err != nil {
			p.fault(field+".protocol", "%w", err)
		} else if s != "tcp" && s != "udp" && s != "sctp" && s != "" {
			p.fault(field+".protocol", "%s is none of tcp, udp and sctp", cnierr.Quote(s))
		} else if s != "" {
			m.Protocol = s
		}
	}
	if raw := values[3]; raw != nil {
		s, err := netconf.Decode[string](raw, "a string")
		if err != nil {
			p.fault(field+".hostIP", "%w", err)
		} else if addr, err := netip.ParseAddr(s); s != "" && (err != nil || addr.Zone() != "") {
			p.fault(field+".hostIP", "%s is no IP address", cnierr.Quote(s))
		}
		m.HostIP = s
	}
	return m
}

func (p *parser) port(field string, raw json.RawMessage) uint16 {
	if raw == nil {
		p.fault(field, "is missing, a port is needed")
		return 0
	}
	port, err := netconf.Decode[uint16](raw, "a port from 1 to 65535")
	if err == nil && port == 0 {
		err = errors.New("is 0, a port from 1 to 65535 is needed")
	}
	if err != nil {
		p.fault(field, "%w", err)
	}
	return port
}

func (p *parser) setBandwidth(e *Element, raw json.RawMessage) error {
	if err := p.inner.Reset(raw); err != nil {
		return err
	}
	e.Bandwidth = &Bandwidth{}
	names := []string{"ingressRate", "ingressBurst", "egressRate", "egressBurst"}
	at := []*uint64{&e.Bandwidth.IngressRate, &e.Bandwidth.IngressBurst, &e.Bandwidth.EgressRate, &e.Bandwidth.EgressBurst}
	values := make([]json.RawMessage, len(names))
	const field = ".bandwidth"
	p.known(values, &p.inner, field, names)
	for i, raw := range values {
		if raw == nil {
			continue
		}
		var err error
		if *at[i], err = netconf.Decode[uint64](raw, "a whole number of bits that is not negative"); err != nil {
			p.fault(field+"."+names[i], "%w", err)
		}
	}
	return nil
}
