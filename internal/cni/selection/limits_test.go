// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package selection_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/selection"
)

func withMappings(mapping string, count int) string {
	return `[{"name": "lan", "portMappings": [` + strings.TrimSuffix(strings.Repeat(mapping+",", count), ",") + `]}]`
}

func TestAnnotationWithTooManyValuesIsRefused(t *testing.T) {
	_, _, err := selection.Parse(withMappings("{}", 83_000))

	assert.ErrorContains(t, err, "has 83001 values, at most 10000 are allowed")
	assert.Less(t, len(err.Error()), 200)
}

func TestErrorsOfAnAnnotationAreLimited(t *testing.T) {
	_, _, err := selection.Parse(withMappings("{}", 9000))

	require.Error(t, err)
	assert.LessOrEqual(t, strings.Count(err.Error(), "portMappings["), 512)
}

func TestLargeValidAnnotationsAreAccepted(t *testing.T) {
	commasInText := `[{"name": "lan", "cni-args": {"list": "\"` + strings.Repeat("a,", 20_000) + `"}}]`
	for _, annotation := range []string{commasInText, withMappings(`{"hostPort": 80, "containerPort": 80, "protocol": "tcp"}`, 1000)} {
		_, _, err := selection.Parse(annotation)
		assert.NoError(t, err)
	}
}
