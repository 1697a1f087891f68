// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/dra/ipamnet"
)

// configEntry is one element of config in a claim or DeviceClass.
type configEntry struct {
	driver   string
	requests []string // empty for all
	raw      []byte   // the parameters as JSON
}

// claims validates the opaque parameters in ResourceClaims, ResourceClaimTemplates and DeviceClasses.
func (l *linter) claims(drivers map[string]bool) {
	entries := make([][]configEntry, len(l.driverObjects))
	classes := map[string][]configEntry{}
	for i, o := range l.driverObjects {
		entries[i] = l.configEntries(o, drivers)
		if o.kind == "DeviceClass" {
			classes[o.name] = entries[i]
		}
	}
	for i, o := range l.driverObjects {
		at := o.devicesPath()
		for j, request := range elements(child(o.node, append(at, "requests")...)) {
			name, path := scalar(child(request, "name")), fmt.Sprintf("%s.requests[%d]", strings.Join(at, "."), j)
			check := func(name string, n *yaml.Node) {
				all := slices.Concat(classes[scalar(child(n, "deviceClassName"))], entries[i])
				for _, driver := range slices.Sorted(maps.Keys(drivers)) {
					if err := conflict(all, driver, name); err != nil {
						l.add(o.finding(SeverityFault, request.Line, path, fmt.Sprintf("the config entries for request %s conflict: %v", name, err)))
					}
				}
			}
			if exactly := child(request, "exactly"); exactly != nil {
				check(name, exactly)
			}
			for _, sub := range elements(child(request, "firstAvailable")) {
				check(name+"/"+scalar(child(sub, "name")), sub)
			}
		}
	}
}

// devicesPath returns the path of the mapping that holds config and requests.
func (o driverObject) devicesPath() []string {
	switch o.kind {
	case "ResourceClaim":
		return []string{"spec", "devices"}
	case "ResourceClaimTemplate":
		return []string{"spec", "spec", "devices"}
	}
	return []string{"spec"}
}

func elements(n *yaml.Node) []*yaml.Node {
	if n == nil || n.Kind != yaml.SequenceNode {
		return nil
	}
	return n.Content
}

// conflict checks the parameters that a driver's Prepare would merge for a request. An entry that is
// invalid by itself has already been reported.
func conflict(entries []configEntry, driver, request string) error {
	main, _, _ := strings.Cut(request, "/")
	var raws [][]byte
	for _, e := range entries {
		if e.driver == driver && (len(e.requests) == 0 || slices.Contains(e.requests, request) || slices.Contains(e.requests, main)) {
			raws = append(raws, e.raw)
		}
	}
	if merged, err := v2alpha1.Merge(raws); err == nil {
		return merged.Validate()
	}
	return nil
}

// configEntries validates and returns an object's entries for the given drivers.
func (l *linter) configEntries(o driverObject, drivers map[string]bool) (all []configEntry) {
	at := append(o.devicesPath(), "config")
	for i, n := range elements(child(o.node, at...)) {
		opaque := child(n, "opaque")
		e := configEntry{driver: scalar(child(opaque, "driver"))}
		if !drivers[e.driver] {
			continue
		}
		for _, request := range elements(child(n, "requests")) {
			e.requests = append(e.requests, scalar(resolved(request)))
		}
		var found []Finding
		path := fmt.Sprintf("%s[%d].opaque.parameters", strings.Join(at, "."), i)
		e.raw, found = o.parameters(l.World, child(opaque, "parameters"), path, lineOf(opaque, o.node.Line))
		l.add(found...)
		all = append(all, e)
	}
	return all
}

// parameters validates one entry's parameters and returns them as JSON.
func (o driverObject) parameters(w *World, n *yaml.Node, path string, line int) ([]byte, []Finding) {
	if n == nil {
		return nil, []Finding{o.finding(SeverityFault, line, path, "is missing")}
	}
	lines := map[string]int{"": n.Line}
	raw := []byte("null")
	if n.Kind == yaml.MappingNode {
		// Convert each member separately, so that ParseParameters sees duplicate keys.
		var members []string
		for i := 0; i+1 < len(n.Content); i += 2 {
			var value any
			if err := n.Content[i+1].Decode(&value); err != nil {
				return nil, []Finding{o.finding(SeverityFault, n.Content[i].Line, path, err.Error())}
			}
			text, err := json.Marshal(value)
			if err != nil {
				return nil, []Finding{o.finding(SeverityFault, n.Content[i].Line, path, err.Error())}
			}
			key, _ := json.Marshal(n.Content[i].Value) //nolint:errchkjson // a string
			members = append(members, string(key)+":"+string(text))
			lines[n.Content[i].Value] = n.Content[i].Line
		}
		raw = []byte("{" + strings.Join(members, ",") + "}")
	}
	config, err := v2alpha1.ParseParameters(raw)
	if config.IPAMNetwork != "" {
		return raw, o.ipamNetwork(w, config, path+".ipamNetwork", lines["ipamNetwork"])
	}
	return raw, o.parameterFaults(err, path, lines)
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
