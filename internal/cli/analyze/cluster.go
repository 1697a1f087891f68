// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"context"
	"encoding/json"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/kube/rest"
)

// LintCluster lints NADs and pods read from an API server. It takes the namespace
// rules from settings, a Multus or Weft configuration, and looks in confDir for the
// configuration of NADs that have no spec.config.
func LintCluster(ctx context.Context, settings *netconf.Object, confDir string, nads, pods []rest.Object) *Report {
	w := clusterWorld(ctx, settings, confDir)
	for _, nad := range nads {
		w.Set.Add("networks.json", withKind(nad.Raw, "k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition"))
	}
	for _, pod := range pods {
		w.Set.Add("pods.json", withKind(pod.Raw, "v1", "Pod"))
	}
	w.problems = nil // the API server has accepted these objects
	w.index()
	w.configure()
	w.findings = nil // the caller checks the configuration
	return w.Lint(ctx)
}

// MetaPlugin returns the Weft or Multus entry of a CNI configuration as the
// runtime would pass it to the plugin, or nil if there is none.
func MetaPlugin(o *netconf.Object) (*netconf.Object, error) {
	if isOwn(o) {
		return o, nil
	}
	if own, ok := ownInList(confFile{}, o); ok {
		return netconf.ParseObject(own.data)
	}
	return nil, nil
}

// clusterWorld returns a World with the namespace rules of settings, a placeholder default network and
// the CNI configurations in dir.
func clusterWorld(ctx context.Context, settings *netconf.Object, dir string) *World {
	w := newWorld()
	conf, err := netconf.ParseObject([]byte(placeholderConf))
	if err != nil { // cannot happen for a constant
		return w
	}
	for _, key := range []string{"namespaceIsolation", "globalNamespaces", "systemNamespaces", "multusNamespace"} {
		if raw, ok := settings.Get(key); ok {
			conf.Set(key, raw)
		}
	}
	conf.Set("confDir", netconf.String(dir))
	conf.Set("agentSocket", netconf.String(netconf.DefaultAgentSocket))
	w.add(input.NewFile("multus.conf", conf.Bytes(), true))
	// Read errors are reported later, for each NAD that needs a file.
	if read, err := input.Read(ctx, input.Options{Paths: []string{dir}}); err == nil {
		for _, f := range read.Files {
			if f.Format == input.CNIConfig {
				w.add(f)
			}
		}
	}
	return w
}

// withKind adds apiVersion and kind, which the API server omits from list items.
func withKind(raw json.RawMessage, version, kind string) []byte {
	o, err := netconf.ParseObject(raw)
	if err != nil {
		return raw
	}
	o.Set("apiVersion", netconf.String(version))
	o.Set("kind", netconf.String(kind))
	return o.Bytes()
}
