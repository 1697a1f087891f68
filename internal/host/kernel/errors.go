// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"fmt"
)

// ErrNoLink means that the namespace has no such link.
var ErrNoLink = errors.New("no such link")

// ClashError means that another link already has a name.
type ClashError struct {
	Name    string
	AltName bool // as an alternative name of another link
}

func (e *ClashError) Error() string {
	if e.AltName {
		return fmt.Sprintf("another link has the alternative name %q", e.Name)
	}
	return fmt.Sprintf("another link has the name %q", e.Name)
}
