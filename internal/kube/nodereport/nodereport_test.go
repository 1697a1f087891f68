// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodereport

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/wake"
)

func TestPublishWritesOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		var writes []string
		err := Publish(ctx, slog.New(slog.DiscardHandler), wake.New(), func() Report {
			if time.Since(start) > time.Minute {
				return Report{Version: "b"}
			}
			return Report{Version: "a"}
		}, func(_ context.Context, value string) error {
			if writes = append(writes, Parse(map[string]string{Annotation: value}).Version); len(writes) == 1 {
				return io.EOF
			}
			return nil
		})
		if want := []string{"a", "a", "b"}; err != nil || !slices.Equal(writes, want) {
			t.Errorf("writes = %q, %v; want %q", writes, err, want)
		}
	})
}

func TestPublishWritesAtOnceWhenWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), interval/2)
		defer cancel()
		now := wake.New()
		writes := 0
		now.Raise()
		err := Publish(ctx, slog.New(slog.DiscardHandler), now, func() Report { return Report{Version: strings.Repeat("v", writes)} }, func(context.Context, string) error {
			writes++
			return nil
		})
		if err != nil || writes != 2 {
			t.Errorf("got %d writes (%v) within the first interval, want 2", writes, err)
		}
	})
}

func TestInspectCNI(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, errors.Join(os.WriteFile(dir+"/bridge", nil, 0o755), os.WriteFile(dir+"/00-multus.conf", nil, 0o644),
		os.Symlink("not-mounted", dir+"/macvlan"), os.Mkdir(dir+"/00-a.conf", 0o755)))
	var r Report
	r.InspectCNI(dir, dir+"/00-weft.conflist")
	assert.Equal(t, []string{"bridge", "macvlan"}, r.Plugins)
	assert.True(t, r.Lacks("vlan"), `r.Lacks("vlan")`)
	require.Len(t, r.Problems, 1)
	assert.Contains(t, r.Problems[0], "00-multus.conf")
	r = Report{}
	r.InspectCNI(dir+":"+dir+"/none", dir+"/00-b.conflist")
	assert.False(t, r.Lacks("vlan"), "report with an unreadable directory = %+v", r)
	assert.Empty(t, r.Problems)
}
