// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command lab builds, starts and stops a local Kubernetes cluster for manual testing.
//
// "lab up" leaves a background process that owns the cluster. The other commands talk to it over a
// Unix socket.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	ossignal "os/signal"
	"syscall"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/box"
)

const usage = `Usage: lab COMMAND

  build                 build and cache the cluster's binaries
  up [--nodes N]        start a cluster with N nodes (default 1) and print KUBECONFIG=…
  api                   start only a control plane and print KUBECONFIG=…
  weft                  build Weft from the working tree and apply deploy/
  exec NODE COMMAND…    run a command on a node
  kubectl ARGUMENTS…    run kubectl
  down                  stop and delete the cluster

Set K8S_VERSION (1.34, or a directory of binaries) or CONTAINERD_VERSION (1.7 or 2) to use other versions.
`

func main() {
	box.Init()
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit): // the user's command has already printed its error
		os.Exit(exit.ExitCode())
	case err != nil:
		fmt.Fprintln(os.Stderr, "lab:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}

	flags := flag.NewFlagSet("lab "+args[0], flag.ExitOnError)
	nodes := flags.Int("nodes", 1, "number of nodes")
	switch args[0] {
	case "build":
		return lab.Build(ctx, lab.OptionsFromEnv())
	case "up", ownerCommand:
		flags.Parse(args[1:]) // ExitOnError
		if args[0] == ownerCommand {
			return own(ctx, *nodes)
		}
		return up(ctx, *nodes)
	case "api":
		return up(ctx, 0)
	case "weft":
		return request(ctx, installCommand)
	case "exec":
		if len(args) < 3 {
			return errors.New("usage: lab exec NODE COMMAND…")
		}
		return execute(ctx, args[1], args[2:])
	case "kubectl":
		return kubectl(ctx, args[1:])
	case "down":
		return down(ctx)
	default:
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
		return nil
	}
}
