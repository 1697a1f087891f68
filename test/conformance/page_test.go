// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	. "github.com/weftnet/weft/test/conformance"
)

// row is a case with its outcomes, or a section heading.
type row struct {
	section string
	testCase
	outcomes map[Mode][]string // by step
}

const intro = `# Conformance

<!-- Written by make generate from a run of test/conformance: change the cases there. -->

This page records how ` + "`weft-cni`" + ` and its planners apply [the CNI rules](../../docs/development/design.md#cni-calls). ` + "`go test ./test/conformance`" + ` fails if an
outcome changes. Each case ends with a DEL, not shown, that must clean up everything without the API server.
AddedInterface events are omitted, because they arrive after the call returns.

Unless a case overrides it, the fixture is:

    configuration         {"cniVersion":"1.0.0","name":"m","type":"weft-cni","delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa"}]}
    NAD default/neta      {"cniVersion":"1.0.0","type":"pb"}
    NAD other/netb        {"cniVersion":"1.0.0","type":"pc"}
    pod                   default/pod-a, UID uid-1, container cid1, CNI_IFNAME eth0

The plugins ` + "`pa`, `pb`" + ` and so on record their calls and return an empty result. "networks" is the annotation ` + "`k8s.v1.cni.cncf.io/networks`" + `,
and "default-network" is ` + "`v1.multus-cni.io/default-network`" + `. Cases run with a manifests directory and with a fake API server;
matching outcomes are shown once.

The last column describes Multus at revision 95a0932 (after v4.3.0), from separate runs or from its source. This test does not
run Multus. "–" means not checked.

`

const agentPart = `## Cases that need the node's agent

These are tested in the agent's packages and by ` + "`make e2e-node`" + `.

| case | scenario |
|---|---|
| B28, thick | the runtime's CNI_ARGS reach the delegates |
| B33 | the kubelet's pod-resources API returns ResourceExhausted; the agent retries, where Multus fails the pod |
| B58 | the agent starts after a DEL that ran without it |
| B64 | the primary configuration is partly written |
| B65 | the primary configuration is removed |
| B66 | the agent receives SIGTERM during an ADD |
| B67, /healthz | health checks respond during 100 concurrent ADDs |
| B68 | a Multus configuration is never chosen as the primary |
`

func render(rows []row) string {
	var b strings.Builder
	b.WriteString(intro)
	for i, r := range rows {
		if r.section != "" {
			if i > 0 {
				b.WriteString("\n")
			}
			fmt.Fprintf(&b, "## %s\n\n| case | input | outcome | Multus |\n|---|---|---|---|\n", r.section)
			continue
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", cell(r.title()), cell(strings.Join(r.input(), "\n")), cell(r.outcome()), cell(r.compared()))
	}
	b.WriteString("\n" + agentPart)
	return b.String()
}

// compared returns the Multus column. Not every API failure was checked with Multus.
func (c testCase) compared() string {
	if c.number == "API" {
		return or(c.multus, "–")
	}
	return or(c.multus, "the same")
}

// cell escapes text for a Markdown table.
func cell(text string) string {
	return strings.NewReplacer("|", `\|`, "\n", "<br>").Replace(strings.TrimSpace(text))
}

// input lists the case's overrides.
func (c testCase) input() []string {
	var all []string
	line := func(what, text string) {
		if text == "" {
			all = append(all, what+" is empty")
			return
		}
		all = append(all, what+" `"+text+"`")
	}

	if c.conf != "" {
		line("configuration", "{"+c.conf+"}")
	}
	for _, name := range slices.Sorted(maps.Keys(c.nads)) {
		what := "NAD " + name
		if resource, ok := c.resources[name]; ok {
			what += ", resourceName " + resource
		}
		line(what+", spec.config", c.nads[name])
	}
	for _, path := range slices.Sorted(maps.Keys(c.files)) {
		line("file $DIR/"+path, c.files[path])
	}
	if c.objects != "" {
		line("objects", oneLine(c.objects))
	}

	switch {
	case c.noPod:
		all = append(all, "no pod")
	case c.name != "" || c.namespace != "":
		line("pod", c.podNamespace()+"/"+c.podName())
	}
	if c.networks != nil {
		line("networks", *c.networks)
	}
	if c.def != nil {
		line("default-network", *c.def)
	}
	for _, name := range slices.Sorted(maps.Keys(c.notes)) {
		line("annotation "+name, c.notes[name])
	}
	if c.pod != "" {
		line("pod has", c.pod)
	}
	if c.routes {
		all = append(all, "eth0 has 10.1.0.2/24 and fd01::2/64 and both default routes, net1 has 10.2.0.2/24 and fd02::2/64")
	}
	return append(all, c.calls()...)
}

// calls describes the steps, unless the case is a single plain ADD.
func (c testCase) calls() []string {
	var all []string
	for i, s := range c.steps {
		text := s.verb
		if s.do != "" {
			text = s.do + ", then " + text
		}
		for _, e := range s.env {
			text += " with `" + e + "`"
		}
		if len(c.steps) > 1 {
			text = fmt.Sprintf("%d. %s", i+1, text)
		}
		if text != "ADD" {
			all = append(all, text)
		}
	}
	return all
}

// oneLine converts YAML documents to one line of JSON.
func oneLine(text string) string {
	var all []string
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o map[string]any
		if err := d.Decode(&o); err != nil {
			return strings.Join(all, " ") // EOF; the fake API server has already validated the text
		}
		b, _ := json.Marshal(o) // cannot fail for decoded YAML
		all = append(all, string(b))
	}
}

// outcome formats the steps, once if the modes differ only in API activity.
func (r row) outcome() string {
	var all []string
	for i := range r.steps {
		prefix := ""
		if len(r.steps) > 1 {
			prefix = fmt.Sprintf("%d. ", i+1)
		}
		manifests, kube := r.at(Manifests, i), r.at(Kubeconfig, i)
		switch {
		case manifests == "" || kube == "":
			all = append(all, prefix+manifests+kube)
		case strings.HasPrefix(kube, manifests):
			all = append(all, prefix+kube)
		default:
			all = append(all, prefix+"manifests: "+manifests+"API server: "+kube)
		}
	}
	return strings.Join(all, "")
}

func (r row) at(mode Mode, i int) string {
	if i >= len(r.outcomes[mode]) {
		return ""
	}
	return r.outcomes[mode][i]
}
