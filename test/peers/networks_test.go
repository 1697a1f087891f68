// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/json"
	"fmt"

	"github.com/vishvananda/netlink"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/rule"
)

// networkKind is the network of db. All but static have host-local.
type networkKind string

const (
	localBridge  networkKind = "local-bridge" // without an uplink
	bridge       networkKind = "bridge"
	macvlan      networkKind = "macvlan"
	static       networkKind = "static" // macvlan
	ptp          networkKind = "ptp"
	taggedBridge networkKind = "tagged-bridge"
	vlanMaster   networkKind = "vlan-master" // macvlan on a VLAN link
	vlanPlugin   networkKind = "vlan-plugin"
)

// nadKind is a NAD of the namespace y. The zero value is that of db.
type nadKind string

const (
	plainCopy   nadKind = "copy"
	listedCopy  nadKind = "listed"  // also in policy-for
	deletedCopy nadKind = "deleted" // after its pod has started
	editedCopy  nadKind = "edited"  // to name another bridge, after its pod has started
	byHostLink  nadKind = "host-link"
	byAltName   nadKind = "altname"
	byDefault   nadKind = "default-master"
	stacked     nadKind = "stacked" // macvlan on the bridge, or on its VLAN link
	tenants     nadKind = "own"     // on the same link, with a vlan key that macvlan ignores
	apart       nadKind = "apart"   // on another link
	listedApart nadKind = "listed-apart"
	decoy       nadKind = "decoy" // another bridge, with a master key that bridge ignores
	otherVLAN   nadKind = "other-vlan"
)

type conf struct {
	CNIVersion    string          `json:"cniVersion"`
	Name          string          `json:"name"`
	Type          string          `json:"type"`
	Master        string          `json:"master,omitempty"`
	Bridge        string          `json:"bridge,omitempty"`
	VLAN          int             `json:"vlan,omitempty"`
	VLANID        int             `json:"vlanId,omitempty"`
	Capabilities  json.RawMessage `json:"capabilities,omitempty"`
	IPAM          json.RawMessage `json:"ipam,omitempty"`
	RuntimeConfig struct {
		IPs []string `json:"ips"`
	} `json:"runtimeConfig,omitzero"`

	hostLink string
}

// link returns the name of the row's bridge or master.
func (r *row) link() string {
	if r.twin.nad == byDefault {
		return "uplink"
	}
	return r.name("link")
}

func (r *row) addLinks() {
	switch r.network {
	case ptp:
	case localBridge:
		r.onBoth(r.t, "link add name %s up type bridge mcast_snooping 0", r.link())
	case bridge, taggedBridge:
		r.onBoth(r.t, "link add name %s up type bridge mcast_snooping 0", r.link())
		r.cable(r.t, r.name("port"))
		r.onBoth(r.t, "link set %s master %s", r.name("port"), r.link())
	default:
		if r.twin.nad != byDefault {
			r.cable(r.t, r.link())
		}
	}
	if r.network == taggedBridge {
		r.onBoth(r.t, "link set %s type bridge vlan_filtering 1", r.link())
		r.trunk(r.link(), r.name("port"))
	}
	if r.network == taggedBridge || r.network == vlanMaster {
		r.onBoth(r.t, "link add link %s name %[1]sv10 up type vlan id 10", r.link())
		r.onBoth(r.t, "link add link %s name %[1]sv20 up type vlan id 20", r.link())
	}
}

// trunk lets bridges and their ports carry the tagged VLANs.
func (r *row) trunk(names ...string) {
	for _, n := range r.nodes {
		for _, name := range names {
			must(r.t, n.do(func() error {
				link, err := netlink.LinkByName(name)
				if err != nil {
					return err
				}
				return netlink.BridgeVlanAddRange(link, 10, 20, false, false, link.Type() == "bridge", false)
			}))
		}
	}
}

// confOn returns the network of db, on a VLAN if it has one.
func (r *row) confOn(vlan int) conf {
	var c conf
	switch r.network {
	case localBridge, bridge:
		c = conf{Type: "bridge", Bridge: r.link()}
	case taggedBridge:
		c = conf{Type: "bridge", Bridge: r.link(), VLAN: vlan}
	case macvlan, static:
		c = conf{Type: "macvlan", Master: r.link()}
	case vlanMaster:
		c = conf{Type: "macvlan", Master: fmt.Sprint(r.link(), "v", vlan)}
	case vlanPlugin:
		c = conf{Type: "vlan", Master: r.link(), VLANID: vlan}
	case ptp:
		c = conf{Type: "ptp"}
	}
	c.CNIVersion = "1.0.0"
	c.Name = r.name("net")
	c.Capabilities = []byte(`{"ips": true}`)
	c.IPAM = fmt.Appendf(nil, `{"type": "host-local", "dataDir": "ipam", "ranges": [[{"subnet": "10.%d.0.0/24"}], [{"subnet": "fd00:%[1]d::/64"}]]}`, r.number)
	if r.network == static {
		c.IPAM = []byte(`{"type": "static"}`)
	}
	return c
}

// confOf also prepares the links that the NAD needs.
func (r *row) confOf(kind nadKind) conf {
	c := r.confOn(10)

	switch kind {
	case byHostLink:
		c.Bridge = ""
		c.hostLink = fmt.Sprintf("192.168.%d.0/24", r.number)
		r.nodes[here.node].ip(r.t, "address add 192.168.%d.1/24 dev %s", r.number, r.link())
	case byAltName:
		c.Bridge = r.name("alias")
		r.onBoth(r.t, "link property add dev %s altname %s", r.link(), c.Bridge)
	case byDefault:
		c.Master = ""
	case stacked:
		c.Type = "macvlan"
		c.Master = r.link()
		if r.network == taggedBridge {
			c.Master += "v10"
		}
	case tenants:
		c.Name = "own"
		c.VLAN = 5
	case apart, listedApart:
		c.Master = r.name("apart")
		r.cable(r.t, c.Master)
	case decoy:
		c.Type = "bridge"
		c.Bridge = r.name("apart")
	case otherVLAN:
		c = r.confOn(20)
	default:
	}
	return c
}

func (r *row) putNAD(namespace, name string, c conf) {
	var annotations string
	if c.hostLink != "" {
		annotations = hostlink.Annotation + ": " + c.hostLink
	}
	if ignoresVLAN := c.Type == "macvlan" && c.VLAN != 0; ignoresVLAN { // a NAD's owner can lift the refusal
		annotations = fmt.Sprintf("%s: %s, %s", rule.IgnoreAnnotation, rule.MisplacedKey, annotations)
	}
	r.api.Apply(fmt.Sprintf("{kind: NetworkAttachmentDefinition, metadata: {namespace: %q, name: %s, annotations: {%s}}, spec: {config: %q}}",
		namespace, name, annotations, encode(r.t, c)))
}
