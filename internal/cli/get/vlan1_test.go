// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/kube/rest"
)

func TestDuplicatesAreFoundBetweenVLAN1AndNoVLAN(t *testing.T) {
	nad := func(name string, vlan int) rest.Object {
		config := fmt.Sprintf(`{"cniVersion":"1.0.0","type":"bridge","bridge":"br1","vlan":%d,"ipam":{"type":"weft-ipam","range":"10.0.0.0/24"}}`, vlan)
		return rest.Object{Meta: rest.Meta{Namespace: "ns", Name: name}, Raw: fmt.Appendf(nil, `{"spec":{"config":%q}}`, config)}
	}
	for vlan, want := range map[int]bool{1: true, 2: false} {
		l := AddressList{Addresses: []Address{
			{IP: "10.0.0.5", Network: "ns/old", Kind: "pod", Name: "a", workload: "a"},
			{IP: "10.0.0.5", Network: "ns/edited", Kind: "pod", Name: "b", workload: "b"},
		}}
		l.markDuplicates(t.Context(), nil, []rest.Object{nad("old", 0), nad("edited", vlan)})
		if got := l.Addresses[0].Duplicate != ""; got != want {
			t.Errorf("beside VLAN %d: the address is a duplicate: %t, want %t", vlan, got, want)
		}
	}
}
