// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"errors"
	"net/netip"
)

// A Blocker is a sandbox whose lease made a request of its own node fail. It is the only holder of that lease, and
// the request can have the address as soon as the sandbox's record no longer needs the token.
type Blocker struct {
	Container string     `json:"container"`
	PodName   string     `json:"podName,omitempty"`
	Token     string     `json:"token"`
	Address   netip.Addr `json:"address"`
}

type blockedError struct {
	error

	blockers []Blocker
}

func (e blockedError) Unwrap() error { return e.error }

// Blocked attaches blockers to err. Any one of them has an address that would do. The error's text does not change.
func Blocked(err error, blockers []Blocker) error {
	if len(blockers) == 0 {
		return err
	}
	return blockedError{err, blockers}
}

// BlockersOf returns the blockers that were attached to err, or to an error that it wraps.
func BlockersOf(err error) []Blocker {
	blocked, _ := errors.AsType[blockedError](err)
	return blocked.blockers
}
