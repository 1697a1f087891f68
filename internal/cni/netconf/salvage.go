// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"errors"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// Salvage reads what can be read of a configuration that Parse refuses: a key with a fault counts
// as absent. It is for undoing alone, which must not wait until somebody mends the rest. nil when b
// is no object, and when stateDir has a fault: what is to be undone would be looked for elsewhere.
func Salvage(b []byte) *Conf {
	p := parser{Parser: &Parser{}, object: "configuration"}
	o := p.whole(b, "")
	if o == nil {
		return nil
	}
	r := reader{parser: p, conf: Defaults()}
	r.conf.Raw = b
	r.read(o)
	if slices.ContainsFunc(cnierr.All(errors.Join(r.faults...)), func(f *cnierr.Fault) bool { return f.Field == "stateDir" }) {
		return nil
	}
	return r.conf
}
