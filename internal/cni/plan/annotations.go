// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/rule"
)

// readAnnotations parses the pod's annotations and runs the checks that need no lookup.
func (p *planner) readAnnotations() {
	if p.in.Pod == nil {
		return
	}
	p.checkKeepPrimary()

	def := p.elements(DefaultNetworkAnnotation)
	switch {
	case len(def) > 1:
		p.errorf("annotation "+DefaultNetworkAnnotation, "lists %d networks, expected one", len(def))
	case len(def) == 1:
		p.def = &def[0]
		if p.def.Namespace == "" {
			p.def.Namespace = p.conf.MultusNamespace
			p.explainNamespace(DefaultNetworkAnnotation, p.def)
		}
		if p.def.Interface != "" && p.def.Interface != p.in.Sandbox.IfName {
			p.errorf(elementField(DefaultNetworkAnnotation, 0), "cannot use interface name %s: the container runtime names the default network's interface %s",
				cnierr.Quote(p.def.Interface), cnierr.Quote(p.in.Sandbox.IfName))
		}
		p.isolate(DefaultNetworkAnnotation, p.def)
	}

	p.requested = p.elements(NetworksAnnotation)
	for i := range p.requested {
		e := &p.requested[i]
		if e.Namespace == "" {
			e.Namespace = p.in.Pod.Namespace
			p.explainNamespace(NetworksAnnotation, e)
		}
		p.isolate(NetworksAnnotation, e)
	}
}

// elements parses one annotation. A missing annotation has no elements.
func (p *planner) elements(annotation string) []selection.Element {
	elements, warnings, err := selection.Lenient(p.in.Pod.Annotations[annotation])
	for _, w := range warnings {
		w.Object, w.Field = p.object, "annotation "+annotation+w.Field
		p.warnings = append(p.warnings, w)
	}
	for _, cniErr := range cnierr.All(err) {
		cniErr.Object, cniErr.Field = p.object, "annotation "+annotation+cniErr.Field
		p.errs = append(p.errs, cniErr)
	}
	for _, e := range elements {
		if !e.SplitName {
			continue
		}
		const text = "contains a namespace; move it to the \"namespace\" key"
		if p.conf.Strict {
			p.errorf(elementField(annotation, e.Index)+".name", text)
		} else {
			p.warn(elementField(annotation, e.Index)+".name", text)
		}
	}
	return elements
}

// isolate enforces namespaceIsolation.
func (p *planner) isolate(annotation string, e *selection.Element) {
	if e.Broken {
		return
	}
	own := p.in.Pod.Namespace
	p.explainIsolation(annotation, e)
	if !p.conf.NamespaceIsolation || e.Namespace == own || slices.Contains(p.conf.GlobalNamespaces, e.Namespace) {
		return
	}
	p.ruleErrorf(rule.ForbiddenNetwork, elementField(annotation, e.Index),
		"namespaceIsolation forbids pods in namespace %s to use networks in %s; "+
			"add that namespace to globalNamespaces (now %s) or use a network in the pod's namespace",
		cnierr.Quote(own), cnierr.Quote(e.Namespace), cnierr.Quote(strings.Join(p.conf.GlobalNamespaces, ",")))
	e.Broken = !p.in.Explain // skip the lookup, so the error does not reveal whether the NAD exists
}

// RequestsNetworks reports whether a pod's annotations name a secondary or a default network.
func RequestsNetworks(annotations map[string]string) bool {
	return annotations[NetworksAnnotation] != "" || annotations[DefaultNetworkAnnotation] != ""
}
