// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/kube/rest"
)

// These limits bound the load on the API server when binDir is wrong on every node.
const (
	maxPeers     = "100"
	peerInterval = 30 * time.Second
	peerTimeout  = 5 * time.Second
)

// otherPlugins returns nodereport.Report.OtherPlugins. Only the runtime's own search path counts as
// evidence, because a plugin can also be missing from BinDir after its removal.
func otherPlugins(r *nodereport.Report, sandboxes []*recordwatch.Sandbox) (all []string) {
	isBinDir := func(dir string) bool { return filepath.Clean(dir) == filepath.Clean(r.BinDir) }
	for _, s := range sandboxes {
		dirs := filepath.SplitList(s.Body.Sandbox.Path)
		if !s.Finished || len(dirs) < 2 || !slices.ContainsFunc(dirs, isBinDir) {
			continue
		}
		for i := range s.Attachments {
			for _, p := range s.Attachments[i].Conf.Plugins {
				if s.Attachments[i].Done && r.Lacks(p.Type) && !slices.Contains(all, p.Type) {
					all = append(all, p.Type)
				}
			}
		}
	}
	slices.Sort(all)
	return all
}

// peerPlugins tells a new node, whose runtime has never called Weft, what the runtimes of other nodes do.
// Only the conflist publisher's goroutine uses it.
type peerPlugins struct {
	agent   *Agent
	plugins []string
	next    time.Time // of the next list
}

// elsewhere implements conflist.Options.Elsewhere.
func (p *peerPlugins) elsewhere(ctx context.Context, plugin string) bool {
	// Only the agents' namespace is trusted, because a pod's owner can write its annotations.
	if a := p.agent; a.cfg.PodNamespace != "" && time.Now().After(p.next) {
		p.next = time.Now().Add(peerInterval)
		var err error
		if p.plugins, err = a.listOtherPlugins(ctx); err != nil {
			a.log.WarnContext(ctx, "cannot read from other nodes' reports whether the runtime has several plugin directories", "error", err)
		}
	}
	return slices.Contains(p.plugins, plugin)
}

// listOtherPlugins returns the OtherPlugins of the agents that have the same binDir.
func (a *Agent) listOtherPlugins(ctx context.Context) (all []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var pods metav1.PartialObjectMetadataList
	err = a.cluster.API().JSON().Do(ctx, rest.Request{
		Method:       http.MethodGet,
		Resource:     rest.Pods(),
		Namespace:    a.cfg.PodNamespace,
		MetadataOnly: true,
		Query:        url.Values{"labelSelector": {nodereport.AgentSelector}, "limit": {maxPeers}},
	}, &pods)
	for i := range pods.Items {
		if r := nodereport.Parse(pods.Items[i].Annotations); r != nil && r.BinDir == a.cfg.CNI.BinDir {
			all = append(all, r.OtherPlugins...)
		}
	}
	return all, err
}
