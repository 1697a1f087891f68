// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"errors"
	"fmt"

	"github.com/weftnet/weft/api/v2alpha1"
)

func ExampleParseParameters() {
	config, err := v2alpha1.ParseParameters([]byte(`{"podIfName": "data0", "vlan": 100}`))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(config.PodIfName, config.VLAN)
	// Output: data0 100
}

// A misspelled key is an error, so that it cannot drop a setting unnoticed.
func ExampleParseParameters_misspelledKey() {
	_, err := v2alpha1.ParseParameters([]byte(`{"vlanID": 100}`))
	if invalid, ok := errors.AsType[*v2alpha1.ParameterError](err); ok {
		fmt.Println("invalid:", invalid.Key)
	}
	// Output: invalid: vlanID
}

// A claim's parameters override those of its DeviceClass, key by key.
func ExampleMerge() {
	ofClass := []byte(`{"podIfName": "data0", "vlan": 100}`)
	ofClaim := []byte(`{"vlan": 200}`)

	config, err := v2alpha1.Merge([][]byte{ofClass, ofClaim})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(config.PodIfName, config.VLAN)
	// Output: data0 200
}
