// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/facts"
)

// Version 0.5.0 wrote the sample. Never regenerate it.
func TestLedgerOfEarlierVersionOpens(t *testing.T) {
	got := LedgerIn("testdata/18436ae3").entries()
	pod := facts.PodRef{Namespace: "default", Name: "p", UID: "uid-p"}
	require.Len(t, got, 1)
	assert.Equal(t, pod, got[0].Pod)
	assert.EqualValues(t, 4026532172, got[0].Netns.ID)
	assert.Equal(t, "netns", filepath.Base(got[0].Netns.Path))
}
