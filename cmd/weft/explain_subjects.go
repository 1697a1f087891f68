// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const explainExitCodes = "\n\nExit codes: 0 no failure, 1 a failure was found, 2 invalid usage."

// addSubjects gives each subject of explain a help page.
func (o *explainOptions) addSubjects(parent *cobra.Command) {
	o.addSubject(parent, &cobra.Command{
		Use:   "pod NAME",
		Short: "Show why a pod does not start, or its networks do not work",
		Long: `Explain pod prints a verdict, with the cause and remedy of each fault that it finds. -o wide adds
the plan: each interface, with the reason for its network, name, configuration, device and routes.

On the pod's node it queries the agent; elsewhere, or with --kubeconfig or --conf, the API server.
With -f it prints the plan of a pod in manifests.` + explainExitCodes,
		Example: "  weft explain pod web -n shop\n  weft explain pod web -o wide",
	}, "filename", "recursive", "kustomize", "conf", "bin-dir")
	o.addSubject(parent, &cobra.Command{
		Use:     "node NAME",
		Short:   "Show what prevents a node from attaching pods",
		Long:    "Explain node checks a node, its agent and its pods, and prints a remedy for each problem." + explainExitCodes,
		Example: "  weft explain node worker-1",
	})
	o.addSubject(parent, &cobra.Command{
		Use:     "vmi NAME",
		Aliases: []string{"vm"},
		Short:   "Show where a VM's interface status comes from",
		Long:    "Explain vmi shows the source of each value in a VM's status.interfaces." + explainExitCodes,
		Example: "  weft explain vmi default/web",
	})
	o.addSubject(parent, &cobra.Command{
		Use:   "traffic FROM TO --port PORT",
		Short: "Check the routes and policies of a connection",
		Long: `Explain traffic shows whether each pod has a route to the other end on its secondary network, and
which MultiNetworkPolicy rule allows the connection, or why none does. Each end is a pod or an address.
It reads the cluster, or manifests with -f, and sends no packets.

Exit codes: 0 no policy denies the connection, even if a route is missing, 1 it is denied, 2 invalid usage.`,
		Example: "  weft explain traffic shop/web shop/db --port 5432/tcp\n  weft explain traffic 198.51.100.5 web --port 80",
	}, "filename", "recursive", "kustomize", "port", "network")
}

// addSubject adds a subcommand that runs its parent. It accepts all the parent's flags, and lists those in shown.
func (o *explainOptions) addSubject(parent, subject *cobra.Command, shown ...string) {
	name := []string{subject.Name()}
	subject.RunE = func(cmd *cobra.Command, args []string) error { return o.run(cmd, slices.Concat(name, args)) }
	subject.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return o.complete(cmd, slices.Concat(name, args), prefix)
	}
	parent.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		own := *f // it shares the value
		own.Hidden = f.Name != "output" && !slices.Contains(shown, f.Name)
		subject.Flags().AddFlag(&own)
	})
	parent.AddCommand(subject)
}
