// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// NetworkName validates a network name by the CNI specification's rule. The rule also prevents path
// traversal in plugins that use the name as a file name.
func NetworkName(name string) error {
	if name == "" {
		return errors.New("is empty")
	}
	for i := range len(name) {
		c := name[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case i > 0 && (c == '_' || c == '.' || c == '-'):
		case i == 0:
			return errors.New("must start with a letter or digit")
		default:
			return errors.New("may contain only letters, digits, '_', '.' and '-'")
		}
	}
	if len(name) > maxName {
		return fmt.Errorf("is longer than %d bytes", maxName)
	}
	return nil
}

// maxName is NAME_MAX, the longest file name.
const maxName = 255

// PluginType checks that name is a file name without a directory.
func PluginType(name string) error {
	switch {
	case name == "":
		return errors.New("is empty")
	case name == "." || name == "..":
		return errors.New("is a directory, expected the name of a plugin binary")
	case strings.ContainsRune(name, '/'):
		return errors.New("contains a slash, expected a file name without a directory")
	case len(name) > maxName:
		return fmt.Errorf("is longer than %d bytes", maxName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return errors.New("contains unprintable characters")
	}
	return nil
}
