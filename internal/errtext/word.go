// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package errtext

import "strings"

// Word returns a name for use in a suggested command. It returns the placeholder instead if a shell, a terminal or
// the command could take the name for anything else. Quotes would not help against a leading dash.
func Word(name, placeholder string) string {
	const (
		first = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
		later = first + "-./"
	)
	if strings.IndexAny(name, first) != 0 || strings.Trim(name, later) != "" {
		return placeholder
	}
	return name
}
