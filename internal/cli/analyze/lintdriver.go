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
	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

// driver validates the network driver's configurations and the parameters passed to it.
func (l *linter) driver() {
	drivers := map[string]bool{v2alpha1.DefaultDriverName: true}
	for _, o := range l.driverObjects {
		l.add(o.configuration(drivers)...)
	}
	l.claims(drivers)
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
