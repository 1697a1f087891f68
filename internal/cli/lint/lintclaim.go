// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/yamltext"
)

// claim converts a ResourceClaim, ResourceClaimTemplate or DeviceClass. It ignores fields of the wrong
// type, which are the API server's to reject.
func (o driverObject) claim() *validate.Claim {
	c := &validate.Claim{Kind: o.kind, Namespace: o.namespace, Name: o.name}
	spec := child(o.node, c.Path()...)
	for _, n := range listAt(spec, "requests") {
		r := request(n)
		if exactly := child(n, "exactly"); exactly != nil {
			r.Exactly = new(request(exactly))
		}
		for _, sub := range listAt(n, "firstAvailable") {
			r.FirstAvailable = append(r.FirstAvailable, request(sub))
		}
		c.Requests = append(c.Requests, r)
	}
	for _, n := range listAt(spec, "config") {
		e := validate.Entry{Requests: requestNames(n)}
		e.Opaque.Driver = textAt(n, "opaque", "driver")
		e.Opaque.Parameters = parameters(child(n, "opaque", "parameters"))
		c.Config = append(c.Config, e)
	}
	for _, n := range listAt(spec, "constraints") {
		c.Constraints = append(c.Constraints, validate.Constraint{Requests: requestNames(n), DistinctAttribute: textAt(n, "distinctAttribute")})
	}
	c.Selectors = deviceSelectors(spec)
	return c
}

// requestNames returns the requests to which a config entry or constraint applies.
func requestNames(n *yaml.Node) (names []string) {
	for _, name := range listAt(n, "requests") {
		names = append(names, scalar(resolved(name)))
	}
	return names
}

func deviceSelectors(parent *yaml.Node) (all []validate.Selector) {
	for _, n := range listAt(parent, "selectors") {
		var s validate.Selector
		s.CEL.Expression = textAt(n, "cel", "expression")
		all = append(all, s)
	}
	return all
}

func request(n *yaml.Node) validate.Request {
	count, _ := strconv.ParseInt(textAt(n, "count"), 10, 64)
	return validate.Request{
		Name:            textAt(n, "name"),
		DeviceClassName: textAt(n, "deviceClassName"),
		Selectors:       deviceSelectors(n),
		AllocationMode:  textAt(n, "allocationMode"),
		Count:           count,
		AdminAccess:     yamltext.IsTrue(child(n, "adminAccess")),
	}
}

// parameters converts an entry's parameters to JSON. It converts each member separately, so that
// duplicate keys remain. A value that JSON cannot express becomes null, which no parameter accepts.
func parameters(n *yaml.Node) json.RawMessage {
	if n == nil {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		return []byte("null")
	}
	var members []string
	for key, node := range pairs(n) {
		var value any
		if err := node.Decode(&value); err != nil {
			value = nil
		}
		text, err := json.Marshal(value)
		if err != nil {
			text = []byte("null")
		}
		name, _ := json.Marshal(key.Value) // cannot fail for a string
		members = append(members, fmt.Sprintf("%s:%s", name, text))
	}
	return []byte("{" + strings.Join(members, ",") + "}")
}
