// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"slices"
	"testing"
)

func TestFamiliesKeepTheirOrderAndRejectATypo(t *testing.T) {
	for value, want := range map[string][]Family{"": {IPv4}, "6": {IPv6}, "4,6": {IPv4, IPv6}, "6,4": {IPv6, IPv4}} {
		if got, err := parseFamilies(value); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %v, %v; want %v", value, got, err, want)
		}
	}
	if _, err := parseFamilies("IPv6"); err == nil {
		t.Error("want an error for IPv6, which would otherwise test IPv4")
	}
}
