// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/analyze"
)

func newLint() *cobra.Command {
	var files []string
	var conf, output string
	cmd := &cobra.Command{
		Use:   "lint -f FILE…",
		Short: "Find all mistakes in networks, pods and CNI configurations",
		Long: `Lint checks files or directories: NetworkAttachmentDefinitions and Pods (*.yaml, *.yml,
*.json), and CNI configurations (*.conf, *.conflist) of Weft or Multus and of other networks.
Pods are checked together with the networks that they name, so give lint all of them. Of the
network driver it checks node and cluster configurations, and the parameters in claims, templates
of claims and device classes. It shows all faults and warnings, each with its file and line.
A Deployment, or whatever else has a pod template, is checked as a pod called deployment.NAME.
Directories below a directory are not read.

Exit codes: 0 no fault (there may be warnings), 1 a fault was found, 2 wrong usage.`,
		Example: `  weft lint -f examples/demo
  weft lint -f networks.yaml -f pods.yaml --conf 00-multus.conf
  weft lint -f examples/demo -o json`,
		Args: noArgs(": files and directories are named with -f"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			w, err := load(cmd, files, conf, output)
			if err != nil {
				return err
			}
			r := w.Lint(cmd.Context())
			fmt.Fprintf(cmd.ErrOrStderr(), "weft: %s\n", r.Summary())
			return unread(w, write(cmd.OutOrStdout(), output, r, r.WriteTable, len(r.Faults) > 0))
		},
	}
	inspectFlags(cmd, &files, &conf, &output)
	return cmd
}

func inspectFlags(cmd *cobra.Command, files *[]string, conf, output *string) {
	cmd.Flags().StringArrayVarP(files, "filename", "f", nil, "file or directory, - for standard input; may be given several times")
	cmd.Flags().StringVar(conf, "conf", "", "CNI configuration of Weft or Multus to plan with (default: the first among the files)")
	cmd.Flags().StringVarP(output, "output", "o", "table", "table or json")
}

func load(cmd *cobra.Command, files []string, conf, output string) (*analyze.World, error) {
	if len(files) == 0 {
		return nil, cli.Usagef("which files? Name files or directories with -f")
	}
	if err := outputs(output); err != nil {
		return nil, err
	}
	w, err := analyze.Load(files, conf, cmd.InOrStdin())
	if err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	return w, nil
}

// unread is err, or, whatever else was found, that some of the files could not be read.
func unread(w *analyze.World, err error) error {
	if files := w.Unread(); files != nil {
		return &cli.UsageError{Err: files}
	}
	return err
}

// explainFiles explains one pod (namespace/name) of the manifests, or all if pod is empty.
func (o *explainOptions) explainFiles(cmd *cobra.Command, pod string) error {
	w, err := load(cmd, o.files, o.conf, o.output)
	if err != nil {
		return err
	}
	e, err := w.Explain(cmd.Context(), pod, o.binDir)
	if err != nil {
		return err
	}
	if len(e.Pods) == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "weft: the files hold no pod, and nothing that makes pods")
	}
	return unread(w, write(cmd.OutOrStdout(), o.output, e, e.WriteTable, e.Faulty()))
}
