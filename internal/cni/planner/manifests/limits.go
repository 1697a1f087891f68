// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/yamltext"
)

// limits returns a pod's effective limits for extended resources and whether it has resource claims.
// As in Kubernetes, that is the sum over containers or the largest init container, whichever is
// greater. Malformed values are ignored.
func limits(spec *yaml.Node) (sum map[string]int, claims bool) {
	v := &fieldReader{}
	fields := v.object(spec, "spec")
	sum = map[string]int{}
	for _, container := range yamltext.Elements(fields["containers"]) {
		for name, n := range containerLimits(v, container) {
			sum[name] += n
		}
	}
	for _, container := range yamltext.Elements(fields["initContainers"]) {
		for name, n := range containerLimits(v, container) {
			sum[name] = max(sum[name], n)
		}
	}
	return sum, len(yamltext.Elements(fields["resourceClaims"])) > 0
}

func hostNetwork(spec *yaml.Node) bool {
	n := yamltext.Target((&fieldReader{}).object(spec, "spec")["hostNetwork"])
	return n != nil && n.Kind == yaml.ScalarNode && n.ShortTag() == "!!bool" && strings.EqualFold(n.Value, "true")
}

func containerLimits(v *fieldReader, container *yaml.Node) map[string]int {
	all := map[string]int{}
	resources := v.object(v.object(container, "")["resources"], "")
	for name, value := range v.object(resources["limits"], "") {
		value = yamltext.Target(value)
		n, err := strconv.Atoi(value.Value)
		if value.Kind == yaml.ScalarNode && err == nil && n > 0 && strings.Contains(name, "/") {
			all[name] = n
		}
	}
	return all
}
