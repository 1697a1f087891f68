// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"fmt"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/rule"
)

// ruleErrorf records an error that has a lint rule of its own. It is the pod's if field is in an
// annotation, and otherwise the configuration's.
func (p *planner) ruleErrorf(id rule.ID, field, format string, args ...any) {
	err := cnierr.New(cnierr.Config, p.confObject(), field, format, args...)
	err.Rule = id
	if strings.HasPrefix(field, "annotation ") {
		err.Object = p.object
	}
	p.errs = append(p.errs, err)
}

// ruleWarn is like warn, for a warning that has a lint rule of its own.
func (p *planner) ruleWarn(id rule.ID, field, format string, args ...any) {
	p.warnings = append(p.warnings, cnierr.Warning{Rule: id, Object: p.object, Field: field, Text: fmt.Sprintf(format, args...)})
}
