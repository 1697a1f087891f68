// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
)

const linkSettings = `{"mac":"02:00:00:00:00:01","mtu":1400,"ipv4Addr":"192.0.2.10/24","ipv6Addr":"2001:db8::10/64",
"routes":[{"destination":"0.0.0.0/0","gateway":"192.0.2.1"},{"destination":"::/0","gateway":"fe80::1"}],
"interfaceSysctlIPv4":{"arp_filter":"1"},"interfaceSysctlIPv6":{"accept_ra":"0"}}`

func TestMergeLinkSettings(t *testing.T) {
	got, err := v2alpha1.Merge([][]byte{[]byte(linkSettings), []byte(`{"mtu":0,"ipv4Addr":"10.0.0.2/32","interfaceSysctlIPv6":{}}`)})
	want := v2alpha1.DeviceConfig{
		MAC:                 "02:00:00:00:00:01",
		IPv4Addr:            "10.0.0.2/32",
		IPv6Addr:            "2001:db8::10/64",
		Routes:              &v2alpha1.Routes{{Destination: "0.0.0.0/0", Gateway: "192.0.2.1"}, {Destination: "::/0", Gateway: "fe80::1"}},
		InterfaceSysctlIPv4: &v2alpha1.Sysctls{"arp_filter": "1"},
		InterfaceSysctlIPv6: &v2alpha1.Sysctls{},
	}
	(*got.DeepCopy().InterfaceSysctlIPv4)["arp_filter"] = "changed in the copy"
	if diff := cmp.Diff(want, got); diff != "" || err != nil || got.Validate() != nil {
		t.Errorf("errors %v, %v (-want +got):\n%s", err, got.Validate(), diff)
	}
}

func TestInvalidSettingsNameTheKey(t *testing.T) {
	for key, values := range map[string][]string{
		"mac": {`"01:00:00:00:00:01"`, `"00:00:00:00:00:00"`, `"02:00:00:00:00:00:00:01"`, `2`},
		"mtu": {
			`1000,"routes":[{"destination":"::/0"}]`, `1000,"interfaceSysctlIPv6":{"accept_ra":"0"}`,
			`67`, `65536`, `"1500"`, `1000,"ipv6Addr":"fd00::1/64"`, `1500,"driver":"vfio-pci"`,
		},
		"ipv4Addr": {`"192.0.2.1"`, `"fd00::1/64"`, `"224.0.0.1/4"`, `"127.0.0.1/8"`, `"192.0.2.1/24","driver":"vfio-pci"`},
		"ipv6Addr": {`"192.0.2.1/24"`, `"::ffff:192.0.2.1/120"`, `"fd00::1/64","interfaceSysctlIPv6":{"disable_ipv6":"1"}`},
		"routes": {
			`null`, `[{"dst":"10.0.0.0/8"}]`, `[{"destination":"10.0.0.1/8"}]`, `[{"destination":"::/0","gateway":"192.0.2.1"}]`,
			`[{"destination":"10.0.0.0/8","gateway":"192.0.3.1"}],"ipv4Addr":"192.0.2.1/24"`,
		},
		"interfaceSysctlIPv4": {`{"../all/forwarding":"1"}`, `{"all.forwarding":"1"}`, `{"forwarding":1}`, `{"forwarding":"on"}`},
		"interfaceSysctlIPv6": {`{"stable_secret":"abc"}`},
		"podIfName":           {`"all","interfaceSysctlIPv4":{"forwarding":"1"}`},
		"ipamNetwork":         {`"a/b/c"`, `"/a"`, `"a/"`, `"A"`, `"a@net1"`, `["a"]`, `"a","driver":"vfio-pci"`},
		"driver":              {`"igb_uio"`},
		"vhostNet":            {`"true"`},
	} {
		for _, value := range values {
			_, err := v2alpha1.ParseParameters(fmt.Appendf(nil, `{%q:%s}`, key, value))
			if got, ok := errors.AsType[*v2alpha1.ParameterError](err); !ok || got.Key != key {
				t.Errorf("%s: %s: got %v", key, value, err)
			}
		}
	}

	spec := v2alpha1.CiliumNetworkDriverNodeConfigSpec{
		DeviceManagerConfigs: &v2alpha1.DeviceManagerConfigs{HostNIC: &v2alpha1.HostNICConfig{IfNames: []string{"a/b"}}},
	}
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "hostNIC.ifNames[0]") {
		t.Errorf("got %v", err)
	}
}
