// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package validate checks networks and pods for weft lint, doctor and explain, the admission webhook
// and pod events.
//
// Faults come from the planner, so an object is invalid exactly if a node would refuse it. The one exception is a
// VLAN that the plugin ignores; see plan.VLANNeed. The package adds warnings about what the planner leaves to plugins.
// It does no I/O.
package validate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
	"github.com/weftnet/weft/internal/tenant"
)

// Prefixes of the objects that findings name.
const (
	podPrefix = "pod "
	nadPrefix = "NetworkAttachmentDefinition "
)

// PodObject returns the name of a pod in findings.
func PodObject(namespace, name string) string { return podPrefix + namespace + "/" + name }

// NADObject returns the name of a NAD in findings.
func NADObject(ref plan.NADRef) string { return nadPrefix + ref.Namespace + "/" + ref.Name }

// Node holds what is known of the node on which a network will be used. In the zero Node, settings
// have their defaults and host files are assumed to be valid.
type Node struct {
	Conf *netconf.Conf
	Read func(plan.Need) plan.File
}

// Network checks a NAD by planning a pod that requests it.
func Network(ref plan.NADRef, nad plan.NAD, node Node) []rule.Finding {
	object := NADObject(ref)
	var found []rule.Finding
	if err := selection.Namespace(ref.Namespace); err != nil {
		found = append(found, rule.InvalidManifest.At(object, "metadata.namespace", err.Error()))
	}
	if err := selection.ObjectName(ref.Name); err != nil {
		found = append(found, rule.InvalidManifest.At(object, "metadata.name", err.Error()))
	}
	if len(found) > 0 {
		return found // no pod can name it
	}

	in := input(node.Conf, &plan.Pod{
		Namespace:   ref.Namespace,
		Name:        "any",
		Annotations: map[string]string{plan.NetworksAnnotation: ref.Name},
	})
	in.NADs = map[plan.NADRef]plan.NAD{ref: nad}
	if node.Read == nil {
		node.Read = Placeholder
	}
	out, err := plan.Make(in)
	for ; len(out.NeedFiles) > 0; out, err = plan.Make(in) {
		for _, need := range out.NeedFiles {
			in.Files[need] = node.Read(need)
		}
	}

	pod := PodObject(in.Pod.Namespace, in.Pod.Name)
	warnings := Warnings(in, append(out.Warnings, checkNamespaces(object, nad.Rules)...))
	return slices.DeleteFunc(Findings(warnings, err), func(f rule.Finding) bool { return f.Object == pod })
}

// checkNamespaces warns about the first allowed namespace that is not a name. The other entries still work.
func checkNamespaces(object string, rules tenant.Rules) []cnierr.Warning {
	for _, entry := range rules.Listed() {
		if selection.Namespace(entry) != nil {
			return []cnierr.Warning{{
				Object: object,
				Field:  "annotation " + tenant.NamespacesAnnotation,
				Text:   cnierr.Quote(entry) + " is not a namespace's name, so it allows none; list each name, or remove the annotation to allow all",
			}}
		}
	}
	return nil
}

// Pod checks a pod's annotations as far as that is possible without its networks.
func Pod(pod *plan.Pod, hostNetwork bool) []rule.Finding {
	if hostNetwork {
		return hostNetworkWarnings(pod)
	}
	in := input(nil, pod)
	in.NADs = map[plan.NADRef]plan.NAD{}
	out, err := plan.Make(in)
	if len(out.NeedNADs) > 0 {
		for _, ref := range out.NeedNADs {
			in.NADs[ref] = plan.NAD{}
		}
		out, err = plan.Make(in)
	}
	return slices.DeleteFunc(Findings(Warnings(in, out.Warnings), err), func(f rule.Finding) bool { return f.Rule == rule.MissingNetwork })
}

func hostNetworkWarnings(pod *plan.Pod) (found []rule.Finding) {
	for _, key := range []string{plan.DefaultNetworkAnnotation, plan.NetworksAnnotation} {
		if strings.TrimSpace(pod.Annotations[key]) != "" && !rule.Ignored(pod.Annotations[rule.IgnoreAnnotation], rule.HostNetwork) {
			found = append(found, rule.HostNetwork.At(PodObject(pod.Namespace, pod.Name), "annotation "+key,
				"has no effect, because spec.hostNetwork is true and no CNI plugin runs for such a pod"))
		}
	}
	return found
}

// input returns the input for a plan of the pod's own networks, with the other settings of conf.
func input(conf *netconf.Conf, pod *plan.Pod) plan.Input {
	c := *cmp.Or(conf, netconf.Defaults())
	c.ClusterNetwork = ""
	c.DefaultNetworks = nil
	c.AuxiliaryCNIChainName = ""
	c.Delegates = []netconf.Network{{Name: "pod-network", Plugins: []netconf.Plugin{{Type: PlaceholderType, Conf: []byte("{}")}}}}
	return plan.Input{
		Conf:    &c,
		Pod:     pod,
		Sandbox: plan.Sandbox{ContainerID: "CONTAINERID", IfName: "eth0"},
		Files:   map[plan.Need]plan.File{},
		Devices: map[string][]string{},
		IPAM:    plan.IPAMEnabled,
		Explain: true,
	}
}

// The plugin type and the path of a Placeholder.
const (
	PlaceholderType = "unseen"
	PlaceholderPath = "(" + PlaceholderType + ")"
)

// Placeholder stands in for a host file that cannot be read here. It causes no findings: IPAM defaults
// are empty, and a configuration declares every capability.
func Placeholder(need plan.Need) plan.File {
	f := plan.File{Need: need, Found: true, Path: PlaceholderPath}
	kind, name, _ := strings.Cut(string(need), "/")
	if kind == ipam.Type || need == plan.NeedLinks {
		return f
	}
	if kind != "confDir" {
		name = PlaceholderType
	}
	f.Data = fmt.Appendf(nil,
		`{"name":%s,"type":%q,"capabilities":{"portMappings":true,"bandwidth":true,"ips":true,"mac":true,"infinibandGUID":true,"deviceID":true}}`,
		netconf.String(name), PlaceholderType)
	return f
}

// Findings converts the planner's errors and warnings, faults first.
func Findings(warnings []cnierr.Warning, err error) []rule.Finding {
	var all []rule.Finding
	for _, e := range cnierr.All(err) {
		general, _ := generalRules(e.Object, e.Field)
		f := rule.Finding{Rule: cmp.Or(e.Rule, general), Severity: rule.Fault, Object: e.Object, Field: e.Field, Text: e.Text, Code: uint(e.Code)}
		if syntax, ok := errors.AsType[*json.SyntaxError](e.Err); ok {
			f.Offset = int(syntax.Offset)
		}
		if element, ok := errors.AsType[*netconf.ElementError](e.Err); ok {
			f.Element = fmt.Sprintf("[%d]", element.Index)
		}
		all = append(all, f)
	}

	var advice []rule.Finding
	for _, w := range warnings {
		f := rule.Finding{Rule: ruleOf(w), Severity: rule.Warning, Object: w.Object, Field: w.Field, Text: w.Text}
		if !w.Refuses {
			advice = append(advice, f)
			continue
		}
		f.Severity = rule.Fault
		f.Code = uint(cnierr.Config)
		all = append(all, f)
	}
	return append(all, advice...)
}

func ruleOf(w cnierr.Warning) rule.ID {
	_, general := generalRules(w.Object, w.Field)
	return cmp.Or(w.Rule, general)
}

// generalRules returns the rules for errors and warnings that name no rule of their own.
func generalRules(object, field string) (fault, warning rule.ID) {
	path := strings.FieldsFunc(field, func(r rune) bool { return r == ' ' || r == '.' })
	switch {
	case strings.HasPrefix(object, podPrefix) && (field == "metadata.name" || field == "metadata.namespace"):
		return rule.InvalidManifest, rule.QuestionableAnnotation
	case strings.HasPrefix(object, podPrefix):
		return rule.InvalidAnnotation, rule.QuestionableAnnotation
	case slices.Contains(path, "ipam"):
		return rule.InvalidIPAM, rule.QuestionableIPAM
	case strings.HasPrefix(object, nadPrefix), strings.HasPrefix(object, "file ") && field != "":
		return rule.InvalidNetwork, rule.QuestionableNetwork
	case strings.HasPrefix(object, "file "):
		return rule.InvalidNetwork, rule.QuestionableCNIConfig
	}
	return rule.InvalidCNIConfig, rule.QuestionableCNIConfig
}
