// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package cluster connects weft commands to the API server with the user's
// kubeconfig, and reads the objects that several commands need.
//
// It uses clientcmd rather than cli-runtime's ConfigFlags, which would link
// every Kubernetes API group into the binary.
package cluster

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	_ "k8s.io/client-go/plugin/pkg/client/auth" // the auth providers that kubectl supports
	"k8s.io/client-go/tools/clientcmd"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Config selects a cluster and credentials by kubectl's rules.
type Config struct {
	Path      string // --kubeconfig
	Overrides clientcmd.ConfigOverrides
}

func (c Config) loader() clientcmd.ClientConfig {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = c.Path
	rules.MigrationRules = nil
	rules.WarnIfAllMissing = false
	return clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &c.Overrides)
}

// Explicit reports whether a flag selects the cluster or the credentials.
func (c Config) Explicit() bool { return !reflect.ValueOf(c).IsZero() }

// Available reports whether there is a kubeconfig, valid or not, or a pod's service account.
func (c Config) Available() bool {
	_, err := c.loader().ClientConfig()
	return !clientcmd.IsEmptyConfig(err)
}

// Namespace returns the namespace of the selected context, or "default".
func (c Config) Namespace() string {
	namespace, _, _ := c.loader().Namespace() // Client reports an invalid kubeconfig
	return cmp.Or(namespace, "default")
}

// Contexts returns the names of the kubeconfig's contexts.
func (c Config) Contexts() []string {
	raw, _ := c.loader().RawConfig() // an invalid kubeconfig has none
	return slices.Sorted(maps.Keys(raw.Contexts))
}

// Client returns a client for the selected cluster. It sends no request.
func (c Config) Client() (*rest.Client, error) {
	cfg, err := c.loader().ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		return nil, cli.Usagef("no cluster is configured; set --kubeconfig or $KUBECONFIG, or select a context with --context")
	}
	if err != nil {
		return nil, cli.Usagef("load kubeconfig: %w", err)
	}
	api, err := client.New(cfg)
	if err != nil {
		return nil, cli.Usagef("load kubeconfig: %w", err)
	}
	return api.JSON(), nil
}
