// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/analyze"
	"github.com/weftnet/weft/internal/cli/doctor"
)

// explainOptions are the flags of explain.
type explainOptions struct {
	sources
	files                []string
	conf, binDir, output string
}

func newExplain(getenv func(string) string) *cobra.Command {
	o := &explainOptions{sources: sources{getenv: getenv}}
	cmd := &cobra.Command{
		Use:   "explain [-f FILE…] [pod NAMESPACE/NAME | node NAME | vmi NAMESPACE/NAME]",
		Short: "Show every decision of a pod's plan, and the first thing that would fail",
		Long: `Explain plans pods as a node would, without running anything. It shows every attachment with
the reason for its network, interface name, configuration, capabilities, device and default
route, and where that reason is written.

With -f the pods are those of files or directories (*.yaml, *.yml, *.json), those that a Deployment
or the like would make among them, called deployment.NAME. What only a node has
is taken from this machine where it is there, and otherwise said to be not seen. The files of
confDir and the cluster network's can be given with -f.

Without -f the pod is the cluster's. On the pod's node its agent plans it, with all that the node
has; elsewhere, and with --kubeconfig or --conf, the pod and the networks that it names are read
from the API server, and what only the node has is said to be not seen.

explain node says what keeps a node from attaching pods, as far as its agent (on that node) and
the API server show; weft doctor looks at the node's files.

explain vmi shows where each value of a virtual machine's status.interfaces comes from and by which
rule, as the agent of its node knows it, and in what the status that is written is not so.

Exit codes: 0 nothing that can be seen fails, 1 a fault was found, 2 wrong usage.`,
		Example: `  weft explain -f examples/demo
  weft explain -f examples/demo pod default/by-json
  weft explain -f examples/demo --conf /etc/cni/net.d/00-multus.conf -o json
  weft explain -f examples/demo --bin-dir /opt/cni/bin    # are the plugins there?
  weft explain pod default/web                            # of the cluster
  weft explain node worker-1
  weft explain vmi default/web                            # on its node`,
		Args: cobra.ArbitraryArgs,
		RunE: o.run,
	}
	o.flags(cmd)
	inspectFlags(cmd, &o.files, &o.conf, &o.output)
	cmd.Flags().StringVar(&o.binDir, "bin-dir", "", "look for the plugins in these directories, separated by colons")
	return cmd
}

func (o *explainOptions) run(cmd *cobra.Command, args []string) error {
	if err := outputs(o.output); err != nil {
		return err
	}
	if len(o.files) == 0 && len(args) == 2 {
		switch args[0] {
		case "node":
			return o.node(cmd, args[1])
		case "vmi":
			return o.vmi(cmd, args[1])
		}
	}
	pod, err := podArgument(args)
	if err != nil {
		return err
	}
	if len(o.files) == 0 && pod != "" {
		namespace, name, _ := strings.Cut(pod, "/")
		return o.pod(cmd, namespace, name)
	}
	return o.explainFiles(cmd, pod)
}

// pod explains a pod of the cluster: by the agent of its node, else from the API server.
func (o *explainOptions) pod(cmd *cobra.Command, namespace, name string) error {
	ctx, cancel, err := o.context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	if o.conf == "" {
		done, err := o.instead(cmd, func(agent *debug.Client) error {
			e, err := analyze.ExplainByAgent(ctx, agent, namespace, name, o.binDir)
			if err != nil {
				return err
			}
			return write(cmd.OutOrStdout(), o.output, e, e.WriteTable, e.Faulty())
		})
		if done || err != nil {
			return err
		}
	} else if o.socket != "" {
		return cli.Usagef("the agent plans with its own configuration: leave out --conf or --socket")
	}
	client, err := o.client()
	if err != nil {
		return err
	}
	defer client.Close()
	w, err := analyze.Live(client, o.conf)
	if err != nil {
		return &cli.UsageError{Err: err}
	}
	if err := w.Fetch(ctx, namespace, name); err != nil {
		return err
	}
	e, err := w.Explain(ctx, namespace+"/"+name, o.binDir)
	if err != nil {
		return err
	}
	return write(cmd.OutOrStdout(), o.output, e, e.WriteTable, e.Faulty())
}

func (o *explainOptions) node(cmd *cobra.Command, name string) error {
	ctx, cancel, err := o.context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	var state *debug.NodeAnswer
	if agent := o.agent(); agent != nil {
		defer agent.Close()
		if state, err = agent.Node(ctx); err != nil {
			state = nil
			fmt.Fprintf(cmd.ErrOrStderr(), "weft: %v\n", err)
		}
	}
	if state == nil && !o.config().Available() {
		return cli.Usagef("who is asked? Name a kubeconfig with --kubeconfig, or on the node the agent's socket with --socket")
	}
	c := doctor.ExplainNode(ctx, name, state, nil)
	if o.config().Available() {
		client, err := o.client()
		if err != nil {
			return err
		}
		defer client.Close()
		c = doctor.ExplainNode(ctx, name, state, client)
	}
	nobody := len(c.Checks) == 0
	return write(cmd.OutOrStdout(), o.output, c, c.WriteTable, nobody || c.Faulty())
}

func podArgument(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case len(args) == 2 && args[0] == "pod" && strings.Contains(args[1], "/"):
		return args[1], nil
	case len(args) == 1 && strings.Contains(args[0], "/"):
		return "", cli.Usagef("what is %s? Say it before the name: pod %[1]s, or vmi %[1]s", args[0])
	}
	return "", cli.Usagef("unknown arguments %q: one pod is named as pod NAMESPACE/NAME, files with -f, and without those a node as node NAME, a virtual machine as vmi NAMESPACE/NAME", args)
}
