// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"errors"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// Salvage parses an invalid configuration by treating invalid keys as absent, so that DEL works before
// the configuration is fixed. It returns nil if b is not an object or stateDir is invalid, because DEL
// would then look for records in the wrong directory.
func Salvage(b []byte) *Conf {
	p := parser{object: "configuration"}
	o := p.parseObject(b, "")
	if o == nil {
		return nil
	}
	r := reader{parser: p, conf: Defaults()}
	r.conf.Raw = b
	r.read(o)
	if slices.ContainsFunc(cnierr.All(errors.Join(r.errs...)), func(cniErr *cnierr.Error) bool { return cniErr.Field == "stateDir" }) {
		return nil
	}
	return r.conf
}
