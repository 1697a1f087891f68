// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/dra/ipamnet"
)

// driver validates the network driver's configurations and the parameters passed to it.
func (l *linter) driver() {
	drivers := map[string]bool{v2alpha1.DefaultDriverName: true}
	for _, o := range l.driverObjects {
		l.add(o.configuration(drivers)...)
	}
	for _, o := range l.driverObjects { // needs all driver names
		l.add(o.claim(l.World, drivers)...)
	}
}

// driverObject is a driver configuration, claim, claim template or device class.
type driverObject struct {
	file       string
	from       int // converts the node's line numbers to the file's
	node       *yaml.Node
	kind, name string
}

func isDriverObject(o manifests.Object) bool {
	switch o.Kind {
	case v2alpha1.NodeConfigKind, v2alpha1.ClusterConfigKind:
		return o.APIVersion == v2alpha1.GroupVersion().String()
	case "ResourceClaim", "ResourceClaimTemplate", "DeviceClass":
		return o.APIVersion == "" || strings.HasPrefix(o.APIVersion, "resource.k8s.io/") // typed lists omit it
	}
	return false
}

func newDriverObject(o manifests.Object) driverObject {
	meta := child(o.Node, "metadata")
	name := scalar(child(meta, "name"))
	if prefix := scalar(child(meta, "generateName")); name == "" && prefix != "" {
		name = prefix + strconv.Itoa(o.Place.Line)
	}
	if strings.HasPrefix(o.Kind, "ResourceClaim") {
		name = cmp.Or(scalar(child(meta, "namespace")), "default") + "/" + name
	}
	return driverObject{file: o.Place.File, from: o.Offset, node: o.Node, kind: o.Kind, name: name}
}

func (o driverObject) finding(severity string, line int, field, text string) Finding {
	return Finding{Severity: severity, Source: &Source{File: o.file, Line: o.from + line}, Object: o.kind + " " + o.name, Field: field, Text: text}
}

// configuration validates a node or cluster configuration and adds its driver name to drivers.
func (o driverObject) configuration(drivers map[string]bool) []Finding {
	switch o.kind {
	case v2alpha1.NodeConfigKind:
		var c v2alpha1.CiliumNetworkDriverNodeConfigSpec
		return o.spec(&c, drivers, func() (*v2alpha1.CiliumNetworkDriverNodeConfigSpec, *field.Path, error) {
			return &c, field.NewPath("spec"), c.ValidateFor(o.name)
		})
	case v2alpha1.ClusterConfigKind:
		var c v2alpha1.CiliumNetworkDriverClusterConfigSpec
		return o.spec(&c, drivers, func() (*v2alpha1.CiliumNetworkDriverNodeConfigSpec, *field.Path, error) {
			return c.Spec, field.NewPath("spec", "spec"), c.Validate()
		})
	}
	return nil
}

// spec decodes the object's spec into a Go value and calls validate.
func (o driverObject) spec(into any, drivers map[string]bool, validate func() (*v2alpha1.CiliumNetworkDriverNodeConfigSpec, *field.Path, error)) []Finding {
	spec := child(o.node, "spec")
	if spec == nil {
		return []Finding{o.finding(SeverityFault, o.node.Line, "spec", "is missing")}
	}
	f := schemaChecker{object: o, lines: map[string]int{"metadata.name": lineOf(child(child(o.node, "metadata"), "name"), o.node.Line)}}
	data := []byte("{}")
	if clean := f.prune(spec, reflect.TypeOf(into).Elem(), "spec", spec.Line); clean != nil {
		var plain any
		err := clean.Decode(&plain)
		if err == nil {
			data, err = json.Marshal(plain)
		}
		if err != nil {
			return append(f.found, o.finding(SeverityFault, spec.Line, "spec", err.Error()))
		}
	}
	if err := json.Unmarshal(data, into); err != nil { // such as a number that is too large
		return append(f.found, o.finding(SeverityFault, spec.Line, "spec", err.Error()))
	}
	node, path, err := validate()
	for _, fault := range fieldErrors(err) {
		if !f.mistyped(fault.Field) {
			f.found = append(f.found, o.finding(SeverityFault, f.line(fault.Field), fault.Field, fault.ErrorBody()))
		}
	}
	if node != nil {
		if node.DriverName != "" {
			drivers[node.DriverName] = true
		}
		f.checkPools(node, path)
	}
	return f.found
}

func lineOf(n *yaml.Node, otherwise int) int {
	if n == nil {
		return otherwise
	}
	return n.Line
}

func fieldErrors(err error) []*field.Error {
	var all []*field.Error
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // unpacks errors.Join
		for _, one := range joined.Unwrap() {
			if f, ok := errors.AsType[*field.Error](one); ok {
				all = append(all, f)
			}
		}
	}
	return all
}

// claim validates the opaque parameters in a ResourceClaim, ResourceClaimTemplate or DeviceClass.
func (o driverObject) claim(w *World, drivers map[string]bool) []Finding {
	at := map[string][]string{"ResourceClaim": {"spec", "devices", "config"}, "ResourceClaimTemplate": {"spec", "spec", "devices", "config"}, "DeviceClass": {"spec", "config"}}[o.kind]
	if at == nil {
		return nil
	}
	config := child(o.node, at...)
	if config == nil || config.Kind != yaml.SequenceNode {
		return nil
	}
	var found []Finding
	for i, entry := range config.Content {
		opaque := child(entry, "opaque")
		if driver := scalar(child(opaque, "driver")); drivers[driver] {
			path := strings.Join(at, ".") + "[" + strconv.Itoa(i) + "].opaque.parameters"
			found = append(found, o.parameters(w, child(opaque, "parameters"), path, lineOf(opaque, o.node.Line))...)
		}
	}
	return found
}

func (o driverObject) parameters(w *World, n *yaml.Node, path string, line int) []Finding {
	if n == nil {
		return []Finding{o.finding(SeverityFault, line, path, "is missing")}
	}
	lines := map[string]int{"": n.Line}
	raw := []byte("null")
	if n.Kind == yaml.MappingNode {
		// Convert each member separately, so that ParseParameters sees duplicate keys.
		var members []string
		for i := 0; i+1 < len(n.Content); i += 2 {
			var value any
			if err := n.Content[i+1].Decode(&value); err != nil {
				return []Finding{o.finding(SeverityFault, n.Content[i].Line, path, err.Error())}
			}
			text, err := json.Marshal(value)
			if err != nil {
				return []Finding{o.finding(SeverityFault, n.Content[i].Line, path, err.Error())}
			}
			key, _ := json.Marshal(n.Content[i].Value) //nolint:errchkjson // a string
			members = append(members, string(key)+":"+string(text))
			lines[n.Content[i].Value] = n.Content[i].Line
		}
		raw = []byte("{" + strings.Join(members, ",") + "}")
	}
	config, err := v2alpha1.ParseParameters(raw)
	if config.IPAMNetwork != "" {
		return o.ipamNetwork(w, config, path+".ipamNetwork", lines["ipamNetwork"])
	}
	return o.parameterFaults(err, path, lines)
}

// ipamNetwork checks the NAD that valid parameters name.
func (o driverObject) ipamNetwork(w *World, config v2alpha1.DeviceConfig, path string, line int) []Finding {
	own, _, namespaced := strings.Cut(o.name, "/")
	if !namespaced && !strings.Contains(config.IPAMNetwork, "/") {
		return nil // a class's NAD is in the namespace of each claim
	}
	isolation := ipamnet.Isolation{Enabled: namespaced && w.conf.NamespaceIsolation, Global: w.conf.GlobalNamespaces}
	namespace, name, err := isolation.Resolve(own, config.IPAMNetwork)
	if err == nil {
		ref := plan.NADRef{Namespace: namespace, Name: name}
		nad := w.Set.NAD(ref)
		if !nad.Found {
			return []Finding{o.finding(SeverityWarning, line, path, nadObject(ref)+" is not in the input, so it was not checked")}
		}
		_, err = ipamnet.Request(namespace+"/"+name, nad.Config, config)
	}
	if err != nil {
		return []Finding{o.finding(SeverityFault, line, path, strings.ReplaceAll(err.Error(), "\n", "; "))}
	}
	return nil
}

func (o driverObject) parameterFaults(err error, path string, lines map[string]int) []Finding {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // unpacks errors.Join
		var all []Finding
		for _, one := range joined.Unwrap() {
			all = append(all, o.parameterFaults(one, path, lines)...)
		}
		return all
	}
	fault, ok := errors.AsType[*v2alpha1.ParameterError](err)
	if !ok {
		return nil
	}
	at := path
	if fault.Key != "" {
		at += "." + fault.Key
	}
	line, ok := lines[fault.Key]
	if !ok {
		line = lines[""]
	}
	return []Finding{o.finding(SeverityFault, line, at, fault.Text)}
}
