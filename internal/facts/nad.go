// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package facts

import (
	"encoding/json"
	"errors"
	"net/netip"
	"strings"
)

// IsNAD reports whether a network's name, as in network-status, is the namespace/name of a NAD.
func IsNAD(network string) bool { return strings.Contains(network, "/") }

// Address is a pod's address on a network, which is the namespace/name of a NAD.
type Address struct {
	Network string
	IP      netip.Addr
}

// NADConfig returns the spec.config of a NetworkAttachmentDefinition in JSON, or "" if it has none.
func NADConfig(object []byte) (string, error) {
	var nad struct{ Spec struct{ Config string } }
	if json.Unmarshal(object, &nad) != nil {
		return "", errors.New("is not a string")
	}
	return nad.Spec.Config, nil
}
