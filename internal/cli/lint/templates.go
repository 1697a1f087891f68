// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/policy"
)

var (
	// action starts an action of Helm or Jinja. A doubled brace before a JSON key is a typing mistake instead.
	action = regexp.MustCompile(`\{\{-?\s*[\w.$(/]|\{%`)
	// variable is one that Flux or envsubst replaces.
	variable    = regexp.MustCompile(`\$\{\w[^{}]*\}`)
	placeholder = regexp.MustCompile(action.String() + "|" + variable.String())
	comment     = regexp.MustCompile(`(?m)(^|[ \t])#.*`)
)

func withoutComments(text []byte) []byte { return comment.ReplaceAll(text, nil) }

// isTemplate reports whether lint cannot check a document before it is rendered. Placeholders in what lint does not
// read, such as a container's script, do not count.
func isTemplate(doc []byte) bool {
	if !bytes.Contains(doc, []byte("{{")) && !bytes.Contains(doc, []byte("{%")) && !bytes.Contains(doc, []byte("${")) {
		return false
	}
	var objects []manifests.Object
	malformed := false
	set := manifests.Set{
		Inspect: func(p manifests.Problem) { malformed = malformed || p.Skipped },
		Visit:   func(o manifests.Object) { objects = append(objects[:min(len(objects), 1)], o) }, // two show that it is a list
	}
	set.Add("", doc)
	switch {
	case len(objects) != 1:
		return len(objects) == 0 && malformed && excusesMalformed(withoutComments(doc))
	case len(set.NADs) == 1:
		return isNADTemplate(set.NADs[0])
	case len(set.Pods) == 1:
		pod := set.Pods[0]
		return hasPlaceholder(pod.Namespace, pod.Name, pod.Annotations[plan.NetworksAnnotation], pod.Annotations[plan.DefaultNetworkAnnotation])
	}
	return isCheckedWhole(objects[0]) && placeholder.Match(withoutComments(doc))
}

// excusesMalformed accepts variables only in a document without networks, because Flux replaces them after parsing.
func excusesMalformed(doc []byte) bool {
	return action.Match(doc) || (variable.Match(doc) && !bytes.Contains(doc, []byte("cni.cncf.io")))
}

func hasPlaceholder(values ...string) bool {
	return slices.ContainsFunc(values, placeholder.MatchString)
}

func isCheckedWhole(o manifests.Object) bool {
	return o.Kind == policy.Kind || o.Kind == ipamClaimKind || isDriverObject(o) || newNetworkService(o, "") != nil
}

// isNADTemplate is false for a NAD whose spec.config is malformed whatever values its variables get.
func isNADTemplate(nad manifests.NAD) bool {
	if !hasPlaceholder(nad.Ref.Namespace, nad.Ref.Name, nad.Config, nad.HostLink) {
		return false
	}
	config := strings.TrimSpace(variable.ReplaceAllString(nad.Config, "1"))
	_, err := netconf.ParseNetwork([]byte(config), "")
	return err == nil || action.MatchString(config) || !strings.Contains(config, `"`)
}
