// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"os"
	"strings"
)

// familiesVariable chooses the cluster's IP families.
const familiesVariable = "IP_FAMILIES"

// Family holds the lab's addresses of one IP family.
type Family struct {
	Name       string // as Kubernetes writes it
	Flag       string // selects the family in ip(8)
	Management string // the control plane's address, and the nodes' gateway
	Services   string // the Service range

	apiService, dnsService   string // ClusterIPs
	everything               string
	nodeFormat, subnetFormat string // take a number
	onLink                   string // follows a management address in "ip address add"
}

// The two families.
var (
	IPv4 = Family{
		Name:         "IPv4",
		Flag:         "-4",
		Management:   "172.31.255.1",
		Services:     "10.96.0.0/16",
		apiService:   "10.96.0.1",
		dnsService:   "10.96.0.10",
		everything:   "0.0.0.0/0",
		nodeFormat:   "172.31.255.%d",
		subnetFormat: "10.244.%d.0/24",
		onLink:       "/24",
	}
	IPv6 = Family{
		Name:         "IPv6",
		Flag:         "-6",
		Management:   "fd00:31::1",
		Services:     "fd00:96::/112",
		apiService:   "fd00:96::1",
		dnsService:   "fd00:96::a",
		everything:   "::/0",
		nodeFormat:   "fd00:31::%d",
		subnetFormat: "fd00:244:%d::/64",
		onLink:       "/64 nodad",
	}
)

// Families has the cluster's IP families, the primary one first. StartControlPlane reports errFamilies.
var Families, errFamilies = parseFamilies(os.Getenv(familiesVariable))

// parseFamilies returns the default along with an error, because other variables are initialized from it.
func parseFamilies(value string) ([]Family, error) {
	switch value {
	case "", "4":
		return []Family{IPv4}, nil
	case "6":
		return []Family{IPv6}, nil
	case "4,6":
		return []Family{IPv4, IPv6}, nil
	case "6,4":
		return []Family{IPv6, IPv4}, nil
	}
	return []Family{IPv4}, fmt.Errorf(`%s is %q; use "4", "6", "4,6" or "6,4"`, familiesVariable, value)
}

func (f Family) nodeAddress(number int) string { return fmt.Sprintf(f.nodeFormat, 10+number) }
func (f Family) nodeSubnet(number int) string  { return fmt.Sprintf(f.subnetFormat, number) }

// AddressIn returns the node's address on the management link in one of the cluster's families.
func (n *Node) AddressIn(f Family) string { return f.nodeAddress(n.number) }

// eachFamily joins one text for each family.
func eachFamily(separator string, text func(Family) string) string {
	var texts []string
	for _, f := range Families {
		texts = append(texts, text(f))
	}
	return strings.Join(texts, separator)
}
