// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package selection

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Length limits of the kernel (IFNAMSIZ without the NUL) and of Kubernetes.
const (
	maxInterface = 15
	maxLabel     = 63
	maxSubdomain = 253
)

// InterfaceName validates a name like the kernel's dev_valid_name. It also rejects '%', which makes
// the name a pattern, "all" and "default", which are reserved in /proc/sys/net, and unprintable
// characters.
func InterfaceName(name string) error {
	switch {
	case name == "":
		return errors.New("is empty")
	case len(name) > maxInterface:
		return fmt.Errorf("is longer than %d bytes", maxInterface)
	case name == "." || name == ".." || name == "all" || name == "default":
		return errors.New("is reserved by the kernel")
	case strings.ContainsAny(name, "/:%"):
		return errors.New("must not contain '/', ':' or '%'")
	case strings.ContainsRune(name, utf8.RuneError): // an unpaired surrogate decodes to U+FFFD
		return errors.New("contains U+FFFD or invalid UTF-8")
	case strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }):
		return errors.New("contains whitespace or unprintable characters")
	}
	return nil
}

// Namespace checks that name is a DNS-1123 label.
func Namespace(name string) error {
	if len(name) > maxLabel {
		return fmt.Errorf("is longer than %d bytes", maxLabel)
	}
	if !label(name) {
		return errors.New("is not a valid namespace: use lowercase letters, digits and '-', and start and end with a letter or digit")
	}
	return nil
}

// ObjectName checks that name is a DNS-1123 subdomain, as required for NADs and pods.
func ObjectName(name string) error {
	if name == "" {
		return errors.New("is empty")
	}
	if len(name) > maxSubdomain {
		return fmt.Errorf("is longer than %d bytes", maxSubdomain)
	}
	for part := range strings.SplitSeq(name, ".") {
		if !label(part) {
			return errors.New("is not a valid object name: use lowercase letters, digits, '-' and '.', and start and end each part with a letter or digit")
		}
	}
	return nil
}

func label(s string) bool {
	for i := range len(s) {
		c := s[i]
		if alnum := (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); !alnum && (c != '-' || i == 0 || i == len(s)-1) {
			return false
		}
	}
	return s != ""
}

// hardwareAddress parses an n-byte address in the notations of net.ParseMAC. Pure packages do not
// import net.
func hardwareAddress(s string, n int) ([]byte, error) {
	digits, sep := 2, ":"
	switch {
	case strings.Contains(s, "-"):
		sep = "-"
	case strings.Contains(s, "."):
		digits, sep = 4, "."
	case !strings.Contains(s, ":"):
		digits = 2 * n
	}
	var address []byte
	for part := range strings.SplitSeq(s, sep) {
		b, err := hex.DecodeString(part)
		if err != nil || len(part) != digits {
			return nil, fmt.Errorf("is not %d bytes in hexadecimal, written as 00:11:…", n)
		}
		address = append(address, b...)
	}
	if len(address) != n {
		return nil, fmt.Errorf("is not %d bytes but %d", n, len(address))
	}
	return address, nil
}
