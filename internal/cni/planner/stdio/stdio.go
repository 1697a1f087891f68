// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package stdio runs a one-shot planner that serves requests from stdin until it is closed. Only
// responses, help and the version go to stdout.
//
// weft-planner and weft-planner-kube share it.
package stdio

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/version"
)

// Program describes a planner binary.
type Program struct {
	Name  string
	Usage string // the text of --help
}

// Run returns the exit code: 0 at the end of stdin, 1 on failure, 2 for invalid usage.
func (p Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer,
	answer func(context.Context, protocol.Request) protocol.Response,
) int {
	flags := flag.NewFlagSet(p.Name, flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	showVersion := flags.Bool("version", false, "")
	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		_, _ = io.WriteString(stdout, p.Usage)
		return 0
	case err != nil:
		return p.usageError(stderr, err)
	case flags.NArg() > 0:
		return p.usageError(stderr, fmt.Errorf("unexpected argument %q", flags.Arg(0)))
	case *showVersion:
		fmt.Fprintf(stdout, "%s %s, planner protocol %s\n", p.Name, version.String(), protocol.KnownVersions())
		return 0
	}
	err = protocol.Serve(stdin, stdout, func(req protocol.Request) protocol.Response { return answer(ctx, req) })
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", p.Name, err)
		return 1
	}
	return 0
}

// usageError prints err and returns the exit code for invalid usage.
func (p Program) usageError(stderr io.Writer, err error) int {
	fmt.Fprintf(stderr, "%s: %v; see %s --help\n", p.Name, err, p.Name)
	return 2
}
