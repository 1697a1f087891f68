// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/kube/rest"
)

// completionTimeout keeps an unreachable cluster from blocking the shell.
const completionTimeout = 5 * time.Second

func completeFlag(cmd *cobra.Command, flag string, values func(*cobra.Command) []string) {
	// Registration fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return completions(values(cmd), prefix)
	})
}

func completions(values []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return slices.DeleteFunc(values, func(v string) bool { return !strings.HasPrefix(v, prefix) }), cobra.ShellCompDirectiveNoFileComp
}

// objectNames lists names for completion, which has no way to report errors.
func (s *sources) objectNames(cmd *cobra.Command, resource rest.Resource, namespace string) []string {
	client, err := s.client()
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	objects, _ := client.Find(ctx, rest.Query{Resource: resource, Namespace: namespace, MetadataOnly: true})
	var names []string
	for _, o := range objects {
		names = append(names, o.Meta.Name)
	}
	return names
}

func (s *sources) namespaceFlag(cmd *cobra.Command, namespace *string) {
	cmd.PersistentFlags().StringVarP(namespace, "namespace", "n", "", "namespace (default: the namespace of the kubeconfig context)")
	completeFlag(cmd, "namespace", func(cmd *cobra.Command) []string { return s.objectNames(cmd, rest.Namespaces(), "") })
}

// commandArgs returns the arguments in argv. kubectl completes a plugin's arguments by
// running kubectl_complete-NAME, so a link with that name makes a completion request.
func commandArgs(argv []string) []string {
	if filepath.Base(argv[0]) == "kubectl_complete-weft" {
		return append([]string{cobra.ShellCompRequestCmd}, argv[1:]...)
	}
	return argv[1:]
}
