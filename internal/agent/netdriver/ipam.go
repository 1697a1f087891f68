// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"fmt"

	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/dra/claim"
	"github.com/weftnet/weft/internal/dra/ipamnet"
	"github.com/weftnet/weft/internal/tenant"
)

// Leases allocates the addresses of claims.
type Leases interface {
	claim.Leases
	NodeLabels(ctx context.Context) (map[string]string, error)
}

// UseIPAM enables the claim parameter ipamNetwork. Call it before Run.
func (d *Driver) UseIPAM(leases Leases) {
	d.ipam.Leases = leases
	d.ipam.NodeLabels = leases.NodeLabels
}

// networkConfig reads a NAD from the API server, because the kubelet can call before the cache has synced.
func (d *Driver) networkConfig(ctx context.Context, namespace, name string) (string, tenant.Rules, error) {
	nad, found, err := d.cluster.LiveNAD(ctx, namespace, name)
	switch {
	case err != nil:
		return "", tenant.Rules{}, err
	case !found:
		return "", tenant.Rules{}, fmt.Errorf("NetworkAttachmentDefinition %s/%s does not exist; create it or correct the name", namespace, name)
	case nad.Broken != "":
		return "", tenant.Rules{}, fmt.Errorf("NetworkAttachmentDefinition %s/%s: spec.config: %s", namespace, name, nad.Broken)
	}
	return nad.Config, tenant.RulesOf(nad.Annotations), nil
}

// isolation interprets the agent's namespace keys as weft-cni does.
func isolation(cni config.CNI) (ipamnet.Isolation, error) {
	conf, err := cni.Namespaces()
	if err != nil {
		return ipamnet.Isolation{}, err
	}
	return ipamnet.Isolation{Enabled: conf.NamespaceIsolation, Global: conf.GlobalNamespaces}, nil
}
