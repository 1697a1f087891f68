// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cause"
)

// Handler wraps next so that warnings and errors are also recorded in r, using the "part" and "pod"
// attributes. redact removes secrets from the text.
func (r *Recent) Handler(next slog.Handler, redact func(string) string) slog.Handler {
	return tap{next: next, to: r, redact: redact}
}

// tap is the handler that Handler returns.
type tap struct {
	next   slog.Handler
	to     *Recent
	redact func(string) string
	with   []slog.Attr // from WithAttrs
}

// Enabled implements slog.Handler. Warnings are recorded even if the log level hides them.
func (t tap) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || t.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (t tap) Handle(ctx context.Context, record slog.Record) error {
	if record.Level >= slog.LevelWarn {
		t.note(record)
	}
	if !t.next.Enabled(ctx, record.Level) {
		return nil
	}
	return t.next.Handle(ctx, record)
}

// note records a log entry. It drops attributes that vary, so that repeats are recognized.
func (t tap) note(record slog.Record) {
	var part, pod, namespace string
	text := []string{record.Message}
	take := func(a slog.Attr) bool {
		value := a.Value.Resolve().String()
		switch a.Key {
		case "part":
			part = value
		case "pod":
			pod = value
		case "namespace", "pod_namespace":
			namespace = value
		case "request", "count", "attempts", "next", "stack", "pid":
		case "error", "err", "reason", "why":
			text = append(text, value)
		default:
			text = append(text, a.Key+" "+value)
		}
		return true
	}
	for _, a := range t.with {
		take(a)
	}
	record.Attrs(take)
	if pod != "" && namespace != "" && !strings.Contains(pod, "/") {
		pod = namespace + "/" + pod
	}
	t.to.Fail(part, pod, t.redact(strings.Join(text, ": ")), cause.Detail{})
}

// WithAttrs implements slog.Handler.
func (t tap) WithAttrs(attrs []slog.Attr) slog.Handler {
	t.next = t.next.WithAttrs(attrs)
	t.with = append(slices.Clip(t.with), attrs...)
	return t
}

// WithGroup implements slog.Handler. Group names are not recorded.
func (t tap) WithGroup(name string) slog.Handler {
	t.next = t.next.WithGroup(name)
	return t
}
