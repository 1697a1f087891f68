// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/analyze"
	"github.com/weftnet/weft/internal/cli/input"
)

func newLint() *cobra.Command {
	var files []string
	var conf, output string
	cmd := &cobra.Command{
		Use:   "lint -f FILE…",
		Short: "Check manifests and CNI configurations for mistakes",
		Long: `Lint checks pods, workloads, NetworkAttachmentDefinitions, CNI configurations (*.conf,
*.conflist), network driver configurations and claim parameters. It reports each finding with
its file and line, and counts the objects it skipped.

Pass pods together with the networks they request. A workload is checked as one pod named
KIND.NAME, such as deployment.web. Each file or stream may be up to 1 GiB.

Exit codes: 0 no errors (warnings are allowed), 1 errors found, 2 invalid usage or unreadable input.`,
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
	inputFlags(cmd, files)
	cmd.Flags().StringVar(conf, "conf", "", "CNI configuration of Weft or Multus to plan with (default: the first among the files)")
	cmd.Flags().StringVarP(output, "output", "o", "table", "table or json")
}

// inputFlags adds -f, -k and -R. Both -f and -k append to paths.
func inputFlags(cmd *cobra.Command, paths *[]string) {
	cmd.Flags().StringArrayVarP(paths, "filename", "f", nil, "file, directory, URL, or - for standard input; may be repeated")
	cmd.Flags().BoolP("recursive", "R", false, "also read the subdirectories of -f")
	cmd.Flags().FuncP("kustomize", "k", "build this kustomization `directory` with kubectl", func(dir string) error {
		*paths = append(*paths, dir)
		return nil
	})
}

// inputOptions returns the values of inputFlags.
func inputOptions(cmd *cobra.Command, paths []string) (input.Options, error) {
	recursive, err := cmd.Flags().GetBool("recursive")
	o := input.Options{Paths: paths, Recursive: recursive, Kustomize: cmd.Flags().Changed("kustomize"), Stdin: cmd.InOrStdin()}
	switch {
	case len(paths) == 0:
		err = cli.Usagef("no input; name files or directories with -f, or a kustomization with -k")
	case o.Kustomize && (recursive || cmd.Flags().Changed("filename")):
		err = cli.Usagef("-k cannot be combined with -f or -R")
	}
	return o, err
}

func load(cmd *cobra.Command, files []string, conf, output string) (*analyze.World, error) {
	in, err := inputOptions(cmd, files)
	if err != nil {
		return nil, err
	}
	if err := outputs(output); err != nil {
		return nil, err
	}
	w, err := analyze.Load(cmd.Context(), in, conf)
	if err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	return w, nil
}

// unread gives unreadable files precedence over err, because the check was incomplete.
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
		fmt.Fprintln(cmd.ErrOrStderr(), "weft: the manifests contain no pods or workloads")
	}
	return unread(w, write(cmd.OutOrStdout(), o.output, e, e.WriteTable, e.Faulty()))
}
