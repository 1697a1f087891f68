// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
)

// crd holds the fields of a CustomResourceDefinition that checkCRDs reads.
type crd struct {
	Spec struct {
		Versions []struct {
			Name         string
			Served       bool
			Subresources struct{ Status json.RawMessage }
			Schema       struct{ OpenAPIV3Schema schema }
		}
	}
}

type schema struct {
	Properties map[string]schema
	Keeps      bool `json:"x-kubernetes-preserve-unknown-fields"`
}

// has reports whether the field at path survives pruning.
func (s schema) has(path ...string) bool {
	for _, name := range path {
		if s.Keeps {
			return true
		}
		next, ok := s.Properties[name]
		if !ok {
			return false
		}
		s = next
	}
	return true
}

// checkCRDs checks the network driver's CRDs, if installed. Helm keeps existing CRDs, and Cilium's
// versions may lack status.conditions.
func (d *NodeDoctor) checkCRDs(ctx context.Context) {
	if d.API == nil {
		return // checkPermissions reports the missing kubeconfig
	}

	check := checks.Definitions
	fine := 0
	for _, of := range []struct{ kind, resource string }{
		{v2alpha1.NodeConfigKind, v2alpha1.NodeConfigResource},
		{v2alpha1.ClusterConfigKind, v2alpha1.ClusterConfigResource},
	} {
		name := of.resource + "." + v2alpha1.Group
		defs, err := rest.List[crd](ctx, d.API, rest.Query{Resource: rest.Definitions(), Fields: "metadata.name=" + name})
		switch {
		case err != nil:
			d.Skip("CRD %s: %v", name, err)
		case len(defs) == 0:
		default:
			served, supports := defs[0].supports()
			switch {
			case !served:
				d.Add(ResultWarn, check, fmt.Sprintf("%s does not serve version %s", name, v2alpha1.Version), "replace it with deploy/crd-"+of.resource+".yaml")
			case !supports:
				d.Add(ResultInfo, check, name+" has no status.conditions, so configuration errors appear only as events",
					"kubectl get events --field-selector=involvedObject.kind="+of.kind+
						"; to get conditions, replace the CRD with deploy/crd-"+of.resource+".yaml")
			default:
				fine++
			}
		}
	}

	if fine > 0 {
		d.OK(check, "%s of the network driver, with conditions", output.Count(fine, "CRD"))
	}
}

// supports reports whether the CRD serves Weft's API version and stores its conditions.
func (c *crd) supports() (served, conditions bool) {
	for _, v := range c.Spec.Versions {
		if v.Name == v2alpha1.Version && v.Served {
			status := len(v.Subresources.Status) > 0 && !bytes.Equal(v.Subresources.Status, []byte("null"))
			return true, status && v.Schema.OpenAPIV3Schema.has("status", "conditions")
		}
	}
	return false, false
}
