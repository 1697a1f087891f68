// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"slices"
	"strings"

	v1 "kubevirt.io/api/core/v1"
)

// Tokens of infoSource.
const (
	SourceDomain       = "domain"
	SourceGuestAgent   = "guest-agent"
	SourceMultusStatus = "multus-status"
	// SourcePodStatus marks a network or claim that the launcher pod has. From KubeVirt 1.10, virt-controller adds
	// it unless a feature gate is off. This package cannot see that gate, so it keeps the token but never adds it.
	SourcePodStatus = "pod-status"

	separator = ", "
)

// AddInfoSource appends token to list unless it is already present.
func AddInfoSource(list, token string) string {
	switch {
	case list == "":
		return token
	case ContainsInfoSource(list, token):
		return list
	}
	return list + separator + token
}

// RemoveInfoSource returns list without token.
func RemoveInfoSource(list, token string) string {
	tokens := strings.Split(list, separator)
	return strings.Join(slices.DeleteFunc(tokens, func(t string) bool { return t == token }), separator)
}

// ContainsInfoSource reports whether list, separated by ", ", contains token.
func ContainsInfoSource(list, token string) bool {
	return slices.Contains(strings.Split(list, separator), token)
}

func infoSource(domain, guest, multus, pod bool) string {
	var tokens []string
	if domain {
		tokens = append(tokens, SourceDomain)
	}
	if guest {
		tokens = append(tokens, SourceGuestAgent)
	}
	if multus {
		tokens = append(tokens, SourceMultusStatus)
	}
	if pod {
		tokens = append(tokens, SourcePodStatus)
	}
	return strings.Join(tokens, separator)
}

// LookupDefault returns the primary network, which is the first pod network or Multus default network,
// or nil.
func LookupDefault(networks []v1.Network) *v1.Network {
	for i := range networks {
		n := &networks[i]
		if n.Pod != nil || (n.Multus != nil && n.Multus.Default) {
			return n
		}
	}
	return nil
}
