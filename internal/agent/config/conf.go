// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/errtext"
)

// ConfKeys returns the weft-cni keys that the cni section passes through to the published conflist.
func ConfKeys() []string {
	agents := map[string]bool{}
	for _, f := range new(Config).cniFields() {
		agents[strings.TrimPrefix(f.Name, "cni.")] = true
	}
	var all []string
	for _, k := range netconf.Keys() {
		if !agents[k.Name] && conflist.CheckExtraKey(k.Name) == nil {
			all = append(all, k.Name)
		}
	}
	return all
}

// AnnouncesAddresses returns the weft-cni key announceAddresses, which the network driver also follows.
func (c *CNI) AnnouncesAddresses() bool { return string(c.Conf["announceAddresses"]) != "false" }

// isConfKey reports whether name is a key of the weft-cni configuration.
func isConfKey(name string) bool {
	return slices.ContainsFunc(netconf.Keys(), func(k netconf.Key) bool { return k.Name == name })
}

// checkConf runs the pass-through keys through weft-cni's parser, so that its errors and warnings
// appear at startup instead of on every pod.
func (c *Config) checkConf() []error {
	warnings, err := conflist.Options{AgentSocket: "/agent.sock", Extra: c.CNI.Conf}.Warnings()
	var errs []error
	for _, e := range errtext.Unjoin(err) {
		cniErr, ok := errors.AsType[*cnierr.Error](e)
		if !ok {
			cniErr = &cnierr.Error{Text: e.Error()}
		}
		errs = append(errs, c.confError(cniErr.Field, cniErr.Text))
	}
	for _, w := range warnings {
		errs = append(errs, c.confError(w.Field, "weft-cni would warn on every call, so fix or remove this: "+w.Text))
	}
	return errs
}

// confError attributes an error in the weft-cni configuration to its key in the cni section.
func (c *Config) confError(field, text string) error {
	key := field
	if i := strings.IndexAny(key, ".[ "); i >= 0 {
		key = key[:i]
	}
	return &Error{c.origins["cni."+key], strings.TrimSuffix("cni."+field, "."), text}
}

// maxDepth limits the nesting of pass-through values.
const maxDepth = 32

// toJSON converts a YAML node to a value for encoding/json.
func toJSON(n *yaml.Node, depth int) (any, error) {
	if depth > maxDepth {
		return nil, errors.New("is nested too deep")
	}

	switch n.Kind {
	case yaml.MappingNode:
		out := make(map[string]any, len(n.Content)/2)
		for i := 0; i+1 < len(n.Content); i += 2 {
			key := n.Content[i]
			if key.Kind != yaml.ScalarNode || key.ShortTag() != "!!str" {
				return nil, fmt.Errorf("has a key that is %s; expected a string", kind(key))
			}
			if _, twice := out[key.Value]; twice {
				return nil, fmt.Errorf("has the key %s twice", cnierr.Quote(key.Value))
			}
			v, err := toJSON(n.Content[i+1], depth+1)
			if err != nil {
				return nil, err
			}
			out[key.Value] = v
		}
		return out, nil
	case yaml.SequenceNode:
		out := make([]any, len(n.Content))
		for i, item := range n.Content {
			v, err := toJSON(item, depth+1)
			if err != nil {
				return nil, err
			}
			out[i] = v
		}
		return out, nil
	default:
		return scalarJSON(n)
	}
}

func scalarJSON(n *yaml.Node) (any, error) {
	if n.Kind != yaml.ScalarNode {
		return nil, fmt.Errorf("is %s", kind(n))
	}
	switch n.ShortTag() {
	case "!!null":
		return nil, nil
	case "!!str", "!!timestamp": // an unquoted date is meant as a string
		return n.Value, nil
	case "!!bool", "!!int", "!!float":
		var v any
		if err := n.Decode(&v); err != nil {
			return nil, fmt.Errorf("is %s, which cannot be read", kind(n))
		}
		if _, err := json.Marshal(v); err != nil { // .inf and .nan
			return nil, fmt.Errorf("is %s, which JSON cannot represent", kind(n))
		}
		return v, nil
	}
	return nil, fmt.Errorf("is %s, which JSON cannot represent", kind(n))
}
