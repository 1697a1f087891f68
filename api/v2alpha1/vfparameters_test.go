// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/api/v2alpha1"
)

func TestVFParametersMergeAcrossEntries(t *testing.T) {
	got, err := v2alpha1.Merge([][]byte{
		[]byte(`{"trust":true,"spoofchk":"on","vlanQoS":3,"vlanProto":"802.1AD","linkState":"enable","maxTxRate":100}`),
		[]byte(`{"spoofchk":false,"vlan":5,"linkState":"","minTxRate":10}`),
	})
	want := v2alpha1.DeviceConfig{
		Trust:      v2alpha1.On,
		SpoofCheck: v2alpha1.Off,
		VLAN:       5,
		VLANQoS:    3,
		VLANProto:  v2alpha1.VLANProto8021AD,
		MinTxRate:  10,
		MaxTxRate:  100,
	}
	if err != nil || got != want || got.Validate() != nil {
		t.Errorf("got %+v, %v, %v; want a valid %+v", got, err, got.Validate(), want)
	}
}

func TestInvalidParameterNamesItsKeyAndReplacement(t *testing.T) {
	for raw, want := range map[string]string{
		`{"trust":"yes"}`:                 `trust: "yes" must be one of ["on" "off"]`,
		`{"spoofchk":null}`:               "spoofchk: null must be one of",
		`{"linkState":"up"}`:              `linkState: "up" must be one of ["auto" "enable" "disable"]`,
		`{"vlan":5,"vlanQoS":8}`:          "vlanQoS: 8 is out of range",
		`{"vlanQoS":1}`:                   "vlanQoS: needs the parameter vlan",
		`{"vlanProto":"802.1ad"}`:         "vlanProto: needs the parameter vlan",
		`{"maxTxRate":-1}`:                "maxTxRate: -1 is out of range",
		`{"minTxRate":11,"maxTxRate":10}`: "minTxRate: must not exceed maxTxRate",
		`{"ipPool":"blue"}`:               "ipPool: not supported; use ipamNetwork",
		`{"ip-pool":"blue"}`:              "ip-pool: not supported; use ipamNetwork",
		`{"networkConfig":"blue"}`:        "networkConfig: not supported; use ipamNetwork",
		`{"rxQueue":{}}`:                  "claim a VF or a whole NIC",
		`{"max_tx_rate":10}`:              "max_tx_rate: not supported; use maxTxRate",
		`{"link_state":"auto"}`:           "link_state: not supported; use linkState",
	} {
		c, err := v2alpha1.ParseParameters([]byte(raw))
		if err == nil {
			err = c.Validate()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}
