// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// make vet-macos checks the types too, but takes minutes.
func TestMakeTestOnMacOSBuildsNothingThatNeedsLinux(t *testing.T) {
	commands := dryRun(t, "test", "KERNEL=Darwin")
	assert.Contains(t, commands, "Leaving out")
	assert.NotContains(t, commands, "go build")

	packages := regexp.MustCompile(`\./\S+`).FindAllString(commands, -1)
	require.Contains(t, packages, "./internal/cni/plan")
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-buildvcs=false", "-deps", "-test"}, packages...)...)
	list.Env = append(os.Environ(), "GOOS=darwin")
	list.Stderr = t.Output()
	imported, err := list.Output()
	require.NoError(t, err)

	assert.Empty(t, regexp.MustCompile(`weft/(internal/host/kernel|test/binaries)\b`).FindAllString(string(imported), -1))
}
