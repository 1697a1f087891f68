// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/top"
)

// topOptions are the flags of top.
type topOptions struct {
	socket, output string
	interval       time.Duration
	once           bool
	getenv         func(string) string
}

const (
	minInterval = 200 * time.Millisecond
	topTimeout  = 5 * time.Second
)

func newTop(getenv func(string) string) *cobra.Command {
	o := &topOptions{getenv: getenv}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Watch this node's attachments, plugin calls, devices and errors",
		Long: `Top shows a live view of this node's agent: attachments, concurrent plugin calls, call rates and
latencies, pending cleanups, devices, VMs and recent errors. Press q or Ctrl-C to quit. It keeps
retrying while the agent is unreachable. Set NO_COLOR to disable colours.

Exit codes: 0 success, 1 no agent on this machine or (with --once) no response, 2 invalid usage.`,
		Example: `  weft top                        # on a node, as root
  weft top --interval 500ms
  weft top --once
  weft top --once -o json | jq '.top.faults'
  kubectl -n kube-system exec -it daemonset/weft-agent -- /weft top`,
		Args: noArgs("; it shows the node that it runs on"),
		RunE: o.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&o.socket, "socket", "", "debug socket of this node's agent (default: "+defaultSocket+")")
	flags.DurationVar(&o.interval, "interval", 2*time.Second, "refresh interval")
	flags.BoolVar(&o.once, "once", false, "print one sample; needs no terminal")
	flags.StringVarP(&o.output, "output", "o", "table", "with --once: table or json")
	return cmd
}

func (o *topOptions) run(cmd *cobra.Command, _ []string) error {
	switch {
	case outputs(o.output) != nil:
		return outputs(o.output)
	case o.output != "table" && !o.once:
		return cli.Usagef("-o %s requires --once", o.output)
	case o.interval < minInterval:
		return cli.Usagef("--interval %s is less than %s", o.interval, minInterval)
	}

	if o.socket == "" {
		if _, err := os.Stat(filepath.Dir(defaultSocket)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("no agent on this machine (%w); run top on a node or in the agent's pod, or set --socket", err)
		}
	}
	client := debug.NewClient(cmp.Or(o.socket, defaultSocket))
	defer client.Close()

	if o.once {
		ctx, cancel := context.WithTimeout(cmd.Context(), topTimeout)
		defer cancel()
		state, err := client.Top(ctx)
		if err != nil {
			return err
		}
		return write(cmd.OutOrStdout(), o.output, state, func(w io.Writer) error { return top.Write(w, state) }, false)
	}

	out, ok := cmd.OutOrStdout().(*os.File)
	if !ok {
		return cli.Usagef("top needs a terminal: use --once")
	}
	err := top.Run(cmd.Context(), os.Stdin, out, o.interval, top.Renderer(client, topTimeout, o.getenv("NO_COLOR") == ""))
	if errors.Is(err, top.ErrNoTerminal) {
		return cli.Usagef("%w: use --once", err)
	}
	return err
}
