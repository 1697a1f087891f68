// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package deploy

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/api/v2alpha1"
)

// crd is a subset of CustomResourceDefinition.
type crd struct {
	Metadata struct{ Name string }
	Spec     struct {
		Group, Scope string
		Names        struct {
			Kind, ListKind, Plural, Singular string
			ShortNames, Categories           []string
		}
		Versions []struct {
			Name                     string
			Served, Storage          bool
			Subresources             map[string]any
			AdditionalPrinterColumns []struct{ Name string }
			Schema                   struct {
				OpenAPIV3Schema map[string]any
			}
		}
	}
}

// The driver's CRDs use Cilium's names, and have a status subresource and no immutable fields. The
// kustomization omits them, because applying it would replace Cilium's.
func TestDriverCRDs(t *testing.T) {
	for _, want := range []struct {
		kind, plural, short string
		columns             []string
	}{
		{v2alpha1.NodeConfigKind, v2alpha1.NodeConfigResource, "ndnc", []string{"Accepted", "Ready", "Reason", "Age"}},
		{v2alpha1.ClusterConfigKind, v2alpha1.ClusterConfigResource, "ndcc", []string{"Nodes", "Conflicting", "Accepted", "Age"}},
	} {
		file := "crd-" + want.plural + ".yaml"
		assert.NotContains(t, kustomized(t).Resources, file)
		docs := documents(t, file)
		require.Len(t, docs, 1, file)

		text, err := json.Marshal(*strict[map[string]any](t, file, docs[0]))
		require.NoError(t, err)
		var d crd
		require.NoError(t, json.Unmarshal(text, &d))

		assert.Equal(t, want.plural+"."+v2alpha1.Group, d.Metadata.Name, file)
		assert.Equal(t, v2alpha1.Group, d.Spec.Group, file)
		assert.Equal(t, "Cluster", d.Spec.Scope, file)
		names := d.Spec.Names
		assert.Equal(t, want.kind, names.Kind, file)
		assert.Equal(t, want.kind+"List", names.ListKind, file)
		assert.Equal(t, want.plural, names.Plural, file)
		assert.Equal(t, strings.ToLower(want.kind), names.Singular, file)
		assert.Equal(t, []string{want.short}, names.ShortNames, file)
		assert.Equal(t, []string{"cilium"}, names.Categories, file)

		require.Len(t, d.Spec.Versions, 1, file)
		v := d.Spec.Versions[0]
		_, status := v.Subresources["status"]
		assert.Equal(t, v2alpha1.Version, v.Name, file)
		assert.True(t, v.Served, file)
		assert.True(t, v.Storage, file)
		assert.True(t, status, file)

		var columns []string
		for _, c := range v.AdditionalPrinterColumns {
			columns = append(columns, c.Name)
		}
		assert.Equal(t, want.columns, columns, file)
		for _, word := range []string{"oldSelf", "x-kubernetes-preserve-unknown-fields"} {
			assert.NotContains(t, string(text), word, "%s: all fields must stay mutable, and unknown fields must be pruned", file)
		}
	}
}
