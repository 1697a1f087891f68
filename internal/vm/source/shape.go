// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// shape describes the XDR layout of a reply: i is 4 bytes, U a UUID, s a string, and [...] a counted
// list.
type shape string

// errShape marks a length field that exceeds the data. Decoding it could allocate unbounded memory.
var errShape = errors.New("element counts exceed the packet size")

const (
	word     = 4
	uuidSize = 16
	// maxList is libvirt's limit on interfaces, and on addresses per interface.
	maxList = 2048
)

// validate checks that data has exactly this shape.
func (s shape) validate(data []byte) error {
	rest, err := s.cut(data)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return fmt.Errorf("%d trailing bytes", len(rest))
	}
	return nil
}

// cut consumes the shape from data and returns the rest.
func (s shape) cut(data []byte) (rest []byte, err error) {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case 'i':
			data, err = skip(data, word)
		case 'U':
			data, err = skip(data, uuidSize)
		case 's':
			var n int
			if n, data, err = count(data); err == nil {
				data, err = skip(data, (n+word-1)/word*word)
			}
		case '[':
			end := i + s[i:].end()
			data, err = s[i+1 : end].list(data)
			i = end
		}
		if err != nil {
			return nil, err
		}
	}
	return data, nil
}

// end returns the index of the bracket that closes the list at s[0].
func (s shape) end() int {
	depth := 0
	for i := range len(s) {
		switch s[i] {
		case '[':
			depth++
		case ']':
			depth--
			if depth == 0 {
				return i
			}
		}
	}
	return len(s)
}

func (s shape) list(data []byte) ([]byte, error) {
	n, data, err := count(data)
	// Every element takes at least one word.
	if err != nil || n > len(data)/word {
		return nil, errShape
	}
	if n > maxList {
		return nil, fmt.Errorf("a list of %d elements exceeds the limit of %d", n, maxList)
	}
	for range n {
		if data, err = s.cut(data); err != nil {
			return nil, err
		}
	}
	return data, nil
}

func count(data []byte) (n int, rest []byte, err error) {
	if len(data) < word {
		return 0, nil, errShape
	}
	size := binary.BigEndian.Uint32(data)
	if int64(size) > int64(len(data)) {
		return 0, nil, errShape
	}
	return int(size), data[word:], nil
}

func skip(data []byte, n int) ([]byte, error) {
	if len(data) < n {
		return nil, errShape
	}
	return data[n:], nil
}
