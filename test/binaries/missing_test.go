// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package binaries_test

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/test/binaries"
)

type outcome struct {
	testing.TB
	failed bool
	reason string
}

func (o *outcome) Fatalf(string, ...any)            { o.failed = true }
func (o *outcome) Skipf(format string, args ...any) { o.reason = fmt.Sprintf(format, args...) }

func TestReasonOfASkipOmitsANilError(t *testing.T) {
	t.Setenv("WEFT_CI", "")
	o := &outcome{TB: t}

	binaries.SkipMissing(o, "a program", nil)

	assert.Equal(t, "needs a program", o.reason)
}

func TestMissingProgramFailsOnlyInCI(t *testing.T) {
	for value, want := range map[string]bool{"": false, "1": true} {
		t.Setenv("WEFT_CI", value)
		o := &outcome{TB: t}
		binaries.SkipMissing(o, "a program", exec.ErrNotFound)
		if o.failed != want {
			t.Errorf("with WEFT_CI=%s, the test failed: %t, want %t", value, o.failed, want)
		}
	}
}
