// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/dra/ipamnet"
	"github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/rule"
)

// driverCluster collects the pools and classes, and validates the network driver's configurations. claims is
// parallel to w.driverObjects, with nil for a configuration.
func (w *World) driverCluster() (cluster *validate.Cluster, claims []*validate.Claim, found []Finding) {
	cluster = &validate.Cluster{
		Drivers:   []string{v2alpha1.DefaultDriverName},
		Classes:   map[string]validate.Spec{},
		Isolation: ipamnet.Isolation{Enabled: w.conf.NamespaceIsolation, Global: w.conf.GlobalNamespaces},
	}
	if w.live == nil {
		cluster.Network = func(namespace, name string) (validate.Network, bool) {
			nad := w.Set.NAD(plan.NADRef{Namespace: namespace, Name: name})
			return validate.Network{Config: nad.Config, Rules: nad.Rules}, nad.Found
		}
	}
	claims = make([]*validate.Claim, len(w.driverObjects))
	for i, o := range w.driverObjects {
		if o.kind == v2alpha1.NodeConfigKind || o.kind == v2alpha1.ClusterConfigKind {
			findings, spec := o.configuration()
			found = append(found, findings...)
			cluster.Pools = append(cluster.Pools, spec.Pools...)
			if spec.DriverName != "" && !slices.Contains(cluster.Drivers, spec.DriverName) {
				cluster.Drivers = append(cluster.Drivers, spec.DriverName)
			}
			continue
		}
		claims[i] = o.claim()
		if o.kind == validate.KindClass {
			cluster.Classes[o.name] = claims[i].Spec
		}
	}
	return cluster, claims, found
}

// checkDriver validates the network driver's configurations and the parameters passed to it. It also
// returns the devices of each claim.
func (w *World) checkDriver() (found []Finding, devices map[string][]validate.Device) {
	cluster, claims, found := w.driverCluster()
	devices = map[string][]validate.Device{}
	byName := map[string]*validate.Claim{}
	rdmaRequests := map[string][]string{}
	for i, o := range w.driverObjects {
		if claims[i] == nil {
			continue
		}
		byName[o.object()] = claims[i]
		devices[o.object()] = cluster.Devices(claims[i])
		rdmaRequests[o.object()] = cluster.RDMARequests(claims[i])
		for _, f := range cluster.Check(claims[i]) {
			found = append(found, o.locate(f, fieldLine(o.node, f.Field)))
		}
	}
	return slices.Concat(found, w.checkListedClaims(rdmaRequests), w.checkVMClaims(cluster, byName)), devices
}

// driverObject is a driver configuration, claim, claim template or device class.
type driverObject struct {
	file                  string
	from                  int // converts the node's line numbers to the file's
	node                  *yaml.Node
	kind, namespace, name string
}

func isDriverObject(o manifests.Object) bool {
	switch o.Kind {
	case v2alpha1.NodeConfigKind, v2alpha1.ClusterConfigKind:
		return o.APIVersion == v2alpha1.GroupVersion().String()
	case validate.KindClaim, validate.KindTemplate, validate.KindClass:
		return o.APIVersion == "" || strings.HasPrefix(o.APIVersion, "resource.k8s.io/") // typed lists omit it
	}
	return false
}

// newDriverObject takes the namespace for a claim that names none.
func newDriverObject(o manifests.Object, namespace string) driverObject {
	meta := child(o.Node, "metadata")
	d := driverObject{file: o.Place.File, from: o.Offset, node: o.Node, kind: o.Kind, name: textAt(meta, "name")}
	if prefix := textAt(meta, "generateName"); d.name == "" && prefix != "" {
		d.name = prefix + strconv.Itoa(o.Place.Line)
	}
	if o.Kind == validate.KindClaim || o.Kind == validate.KindTemplate {
		d.namespace = cmp.Or(textAt(meta, "namespace"), namespace, "default")
	}
	return d
}

func (o driverObject) object() string { return claimRef{o.kind, o.namespace, o.name}.object() }

func (o driverObject) locate(f rule.Finding, line int) Finding {
	return newFinding(f, &Source{File: o.file, Line: o.from + line})
}

// configuration validates a node or cluster configuration and returns what it gives a node.
func (o driverObject) configuration() (found []Finding, node v2alpha1.CiliumNetworkDriverNodeConfigSpec) {
	c := schemaChecker{object: o, lines: map[string]int{"metadata.name": fieldLine(o.node, "metadata.name")}}
	var findings []rule.Finding
	if o.kind == v2alpha1.NodeConfigKind {
		if spec, ok := decodeSpec[v2alpha1.CiliumNetworkDriverNodeConfigSpec](&c); ok {
			findings = validate.NodeConfig(o.name, spec)
			node = *spec
		}
	} else if spec, ok := decodeSpec[v2alpha1.CiliumNetworkDriverClusterConfigSpec](&c); ok {
		findings = validate.ClusterConfig(o.name, spec)
		if spec.Spec != nil {
			node = *spec.Spec
		}
	}
	for _, f := range findings {
		if !c.mistyped(f.Field) {
			c.found = append(c.found, o.locate(f, c.line(f.Field)))
		}
	}
	return c.found, node
}

// decodeSpec decodes the part of an object's spec that matches T, and reports the rest.
func decodeSpec[T any](c *schemaChecker) (*T, bool) {
	spec := child(c.object.node, "spec")
	into := new(T)
	if spec == nil {
		c.report(rule.InvalidDriverConfig, c.object.node.Line, "spec", "is missing")
		return nil, false
	}
	clean := c.prune(spec, reflect.TypeFor[T](), "spec", spec.Line)
	if clean == nil {
		return into, true
	}
	var plain any
	var data []byte
	err := clean.Decode(&plain)
	if err == nil {
		data, err = json.Marshal(plain)
	}
	if err == nil {
		err = json.Unmarshal(data, into) // fails for a number that is too large
	}
	if err != nil {
		c.report(rule.InvalidDriverConfig, spec.Line, "spec", err.Error())
	}
	return into, err == nil
}
