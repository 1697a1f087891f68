// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// warning is returned by a setter that ignored an invalid value.
type warning string

func (w warning) Error() string { return string(w) }

// Parse decodes Weft's own configuration. The error joins one code 7 error per invalid key; warnings
// are returned in either case. The Conf retains b.
func Parse(b []byte) (*Conf, []cnierr.Warning, error) {
	p := parser{object: "configuration"}
	o := p.parseObject(b, "")
	if o == nil {
		return nil, nil, errors.Join(p.errs...)
	}
	if raw, ok := o.Get("name"); ok {
		if name, err := Decode[string](raw, "a string"); err == nil && name != "" {
			p.object += " " + cnierr.Bound(name, maxName)
		}
	}
	r := reader{parser: p, conf: Defaults()}
	r.conf.Raw = b
	r.read(o)
	r.check()
	if len(r.errs) > 0 {
		return nil, r.warnings, errors.Join(r.errs...)
	}
	return r.conf, r.warnings, nil
}

// reader decodes keys into a Conf.
type reader struct {
	parser
	conf     *Conf
	warnings []cnierr.Warning
}

func (r *reader) warn(key, format string, args ...any) {
	r.warnings = append(r.warnings, cnierr.Warning{Object: r.object, Field: key, Text: fmt.Sprintf(format, args...)})
}

// read applies the keys in table order, regardless of their order in o.
func (r *reader) read(o *Object) {
	table := fields()
	var delegates json.RawMessage
	for i, raw := range r.known(o, table) {
		f := table[i]
		if raw == nil {
			continue
		}
		if f.set == nil {
			delegates = raw
			continue
		}
		err := f.set(r.conf, raw)
		if w, ok := errors.AsType[warning](err); ok {
			r.warn(f.Name, "%s", string(w))
		} else if err != nil {
			r.errorf(f.Name, "%w", err)
		}
	}
	if delegates != nil { // last, because it depends on other keys
		r.delegates(delegates)
	}
}

func (r *reader) known(o *Object, table []field) []json.RawMessage {
	names := make([]string, len(table))
	for i, f := range table {
		names[i] = f.Name
	}
	return KnownValues(o, names, func(key, text string) { r.warn(key, "%s", text) })
}

func (r *reader) delegates(raw json.RawMessage) {
	if r.conf.ClusterNetwork != "" {
		r.warn("delegates", "is ignored, because clusterNetwork is set")
		return
	}
	elements, err := Elements(raw)
	if err != nil {
		r.errorf("delegates", "%w", err)
		return
	}
	before := len(r.errs)
	for i, e := range elements {
		p := parser{object: r.object, preferList: r.conf.PrimaryConf != ""} // a copy of the runtime's file
		n := p.network(e)
		r.errs = append(r.errs, prefixFields(fmt.Sprintf("delegates[%d]", i), p.errs...)...)
		r.conf.Delegates = append(r.conf.Delegates, n)
	}
	if len(r.errs) > before {
		r.conf.Delegates = nil
	}
}

// check validates combinations of keys.
func (r *reader) check() {
	c := r.conf
	if len(r.errs) == 0 && c.ClusterNetwork == "" && len(c.Delegates) == 0 {
		r.errorf("", "no default network: set clusterNetwork or delegates")
	}
	if !c.NamesCluster() && len(c.DefaultNetworks) > 0 {
		r.warn("defaultNetworks", "is ignored, because clusterNetwork is not set")
	}
	for i, name := range c.DefaultNetworks {
		if name == "" {
			r.errorf(fmt.Sprintf("defaultNetworks[%d]", i), "is empty")
		}
	}
}

// prefixFields returns copies of the errors with field prepended to their Field.
func prefixFields(field string, errs ...error) []error {
	moved := make([]error, 0, len(errs))
	for _, err := range errs {
		for _, cniErr := range cnierr.All(err) {
			inner := *cniErr
			inner.Field = join(field, cniErr.Field)
			moved = append(moved, &inner)
		}
	}
	return moved
}

func join(outer, inner string) string {
	switch {
	case inner == "":
		return outer
	case outer == "" || inner[0] == '[':
		return outer + inner
	}
	return outer + "." + inner
}
