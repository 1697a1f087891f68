// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package logs creates slog loggers that redact bearer tokens, JWTs and private keys.
//
// Redaction works on the formatted line, because libraries copy server responses into errors. Each
// record is one line and one write.
package logs

import (
	"bytes"
	"io"
	"log/slog"
	"regexp"
)

// Redacted replaces a secret.
const Redacted = "[redacted]"

// New makes a logger that writes to w; format is json or text.
func New(w io.Writer, level slog.Level, format string) *slog.Logger {
	w = newRedactor(w)
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: byKey}
	if format == "text" {
		return slog.New(slog.NewTextHandler(w, options))
	}
	return slog.New(slog.NewJSONHandler(w, options))
}

// byKey redacts values with well-known secret keys.
func byKey(_ []string, a slog.Attr) slog.Attr {
	switch a.Key {
	case "token", "password", "secret", "authorization", "Authorization":
		a.Value = slog.StringValue(Redacted)
	}
	return a
}

// Redact returns a function that redacts text for outputs other than the log.
func Redact() func(string) string {
	r := newRedactor(io.Discard)
	return func(text string) string {
		if !r.suspect([]byte(text)) {
			return text
		}
		return r.secrets.ReplaceAllString(text, Redacted)
	}
}

// redactor is a writer of whole records.
type redactor struct {
	w       io.Writer
	secrets *regexp.Regexp
}

func newRedactor(w io.Writer) *redactor {
	return &redactor{w: w, secrets: regexp.MustCompile(
		`(?i:bearer) +[A-Za-z0-9._~+/=-]+` + // Authorization header
			`|eyJ[A-Za-z0-9_-]{8,}\.[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]*)?` + // service account JWT
			`|-----BEGIN [A-Z ]*PRIVATE KEY-----[^"]*`, // kubeconfig key, up to the closing quote
	)}
}

func (r *redactor) Write(line []byte) (int, error) {
	out := line
	if r.suspect(line) {
		out = r.secrets.ReplaceAll(line, []byte(Redacted))
	}
	if _, err := r.w.Write(out); err != nil {
		return 0, err
	}
	return len(line), nil
}

// suspect is a fast prefilter without false negatives.
func (r *redactor) suspect(line []byte) bool {
	return bytes.Contains(line, []byte("eyJ")) || bytes.Contains(line, []byte("PRIVATE KEY")) ||
		bytes.Contains(bytes.ToLower(line), []byte("bearer "))
}
