// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nri

import (
	"context"
	"fmt"
	"log/slog"

	nrilog "github.com/containerd/nri/pkg/log"
)

// debugLogger logs all of the NRI stub's messages at debug level.
type debugLogger struct{ log *slog.Logger }

var _ nrilog.Logger = debugLogger{}

// Debugf implements nrilog.Logger.
func (l debugLogger) Debugf(ctx context.Context, format string, args ...any) {
	l.logf(ctx, format, args)
}

// Infof implements nrilog.Logger.
func (l debugLogger) Infof(ctx context.Context, format string, args ...any) {
	l.logf(ctx, format, args)
}

// Warnf implements nrilog.Logger.
func (l debugLogger) Warnf(ctx context.Context, format string, args ...any) {
	l.logf(ctx, format, args)
}

// Errorf implements nrilog.Logger.
func (l debugLogger) Errorf(ctx context.Context, format string, args ...any) {
	l.logf(ctx, format, args)
}

func (l debugLogger) logf(ctx context.Context, format string, args []any) {
	l.log.DebugContext(ctx, "nri", "text", fmt.Sprintf(format, args...))
}
