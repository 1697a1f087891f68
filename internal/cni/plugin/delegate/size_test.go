// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate_test

import (
	"bytes"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

// printing returns a network whose only plugin prints output for every command.
func printing(t *testing.T, output []byte) delegate.Call {
	t.Helper()
	f := newFixture(t, "1.1.0", `"type":"printer"`)
	plugin := filepath.Join(f.dir, "printer")
	require.NoError(t, os.WriteFile(plugin+".out", output, 0o600))
	require.NoError(t, os.WriteFile(plugin, []byte("#!/bin/sh\nexec cat \"$0.out\"\n"), 0o700))
	return f.call
}

// resultOfSize returns a valid result of so many bytes.
func resultOfSize(size int) []byte {
	const head, tail = `{"cniVersion":"1.1.0","dns":{"domain":"`, `"}}`
	return []byte(head + strings.Repeat("a", size-len(head)-len(tail)) + tail)
}

func TestResultHasRoomForTenThousandOfTheLongestRoutes(t *testing.T) {
	const routes = 10_000
	address := net.ParseIP("fd12:3456:789a:bcde:f012:3456:789a:bcde")
	longest := &types.Route{
		Dst:      net.IPNet{IP: address, Mask: net.CIDRMask(128, 128)},
		GW:       address,
		MTU:      math.MaxUint16,
		AdvMSS:   math.MaxUint16,
		Priority: math.MaxInt32,
		Table:    new(math.MaxInt32),
		Scope:    new(math.MaxUint8),
	}
	printed := &types100.Result{CNIVersion: "1.1.0", Routes: slices.Repeat([]*types.Route{longest}, routes)}
	var output bytes.Buffer
	require.NoError(t, printed.PrintTo(&output))

	result, err := runner(nil).Add(t.Context(), printing(t, output.Bytes()))

	require.NoError(t, err)
	assert.Len(t, result.Current.Routes, routes)
}

func TestResultPastTheLimitFails(t *testing.T) {
	_, atLimit := runner(nil).Add(t.Context(), printing(t, resultOfSize(delegate.MaxResult)))
	_, pastLimit := runner(nil).Add(t.Context(), printing(t, resultOfSize(delegate.MaxResult+1)))

	require.NoError(t, atLimit)
	failed := chainError(t, pastLimit)
	assert.Equal(t, uint(cnierr.Result), failed.Code)
	assert.Contains(t, failed.Msg, "more than 3 MiB")
	assert.False(t, failed.Rejected(), "the plugin has done its work, so its DEL must succeed")
}

// Version 0.14.0 stored results of up to 32 MiB.
func TestLargerStoredResultReachesCheckAndDel(t *testing.T) {
	stored := resultOfSize(delegate.MaxResult + 1<<20)
	f := newFixture(t, "1.1.0", `"type":"pa"`)
	f.call.PrevResult = stored

	require.NoError(t, runner(nil).Check(t.Context(), f.call))
	require.NoError(t, runner(nil).Del(t.Context(), f.call))

	f.wantOrder("pa CHECK", "pa DEL")
	for _, call := range f.records(false) {
		assert.Greater(t, len(call.Stdin), len(stored), "the size of the input of %s", call.Command)
	}
	assert.NoError(t, runner(nil).Del(t.Context(), printing(t, stored)), "a DEL that prints the result")
}
