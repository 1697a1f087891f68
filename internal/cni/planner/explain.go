// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"maps"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
)

// Explain plans like Answer and records the decisions, even on error. in supplies Conf, Sandbox and
// Pod; file reads host files. It emits no events. The Output's warnings are the validator's.
func Explain(ctx context.Context, in plan.Input, src Source, file func(plan.Need) plan.File) (plan.Output, error) {
	in.Explain = true
	in.NADs = map[plan.NADRef]plan.NAD{}
	in.Files = maps.Clone(in.Files)
	if in.Files == nil {
		in.Files = map[plan.Need]plan.File{}
	}
	re := &request{src: src, in: in}
	defer re.free()
	for {
		out, err := re.run(ctx)
		if len(out.NeedFiles) == 0 {
			out.Warnings = validate.Warnings(re.in, out.Warnings)
			return out, err
		}
		for _, need := range out.NeedFiles {
			if _, asked := re.in.Files[need]; asked {
				return plan.Output{}, cnierr.New(cnierr.Internal, "plan", "", "requested %s twice", need)
			}
			re.in.Files[need] = file(need)
		}
	}
}
