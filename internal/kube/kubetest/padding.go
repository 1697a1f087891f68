// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"bytes"
	"net/http"
)

const paddingMark = "@padding@"

// Padding returns a short string that clients receive as size letters. The server thus never encodes
// large objects, which is very slow under the race detector. Call it once, before clients connect.
func (s *Server) Padding(size int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.padding = bytes.Repeat([]byte("x"), size)
	return paddingMark
}

// paddingWriter expands the marks in a response. Each Write has whole objects.
type paddingWriter struct {
	http.ResponseWriter
	padding []byte
}

func (w paddingWriter) Write(b []byte) (int, error) {
	if _, err := w.ResponseWriter.Write(bytes.ReplaceAll(b, []byte(paddingMark), w.padding)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Unwrap lets http.ResponseController flush.
func (w paddingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
