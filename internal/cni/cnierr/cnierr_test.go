// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cnierr_test

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// Runtimes and scripts see the numbers. The other tests use the names.
func TestCodesKeepTheirNumbers(t *testing.T) {
	assert.Equal(t, cnierr.Code(3), cnierr.UnknownContainer)
	assert.Equal(t, cnierr.Code(4), cnierr.Environment)
	assert.Equal(t, cnierr.Code(7), cnierr.Config)
	assert.Equal(t, cnierr.Code(11), cnierr.TryLater)
	assert.Equal(t, cnierr.Code(50), cnierr.Unavailable)
	assert.Equal(t, cnierr.Code(51), cnierr.Limited)
	assert.Equal(t, cnierr.Code(100), cnierr.Internal)
	assert.Equal(t, cnierr.Code(101), cnierr.State)
	assert.Equal(t, cnierr.Code(102), cnierr.Result)
	assert.Equal(t, cnierr.Code(103), cnierr.Routes)
	assert.Equal(t, cnierr.Code(104), cnierr.Delegate)
}

func TestError(t *testing.T) {
	cases := []struct {
		f    *cnierr.Error
		want string
	}{
		{cnierr.New(cnierr.Config, "pod default/web", "annotation a/networks[2].mac", "%s is not %d bytes", cnierr.Quote("24:"), 6), `pod default/web: annotation a/networks[2].mac: "24:" is not 6 bytes`},
		{cnierr.New(cnierr.Config, "configuration m", "", "is empty"), "configuration m: is empty"},
		{cnierr.New(cnierr.Config, "", "[0]", "two\nlines\tand \x00"), "[0]: two lines and \uFFFD"},
		{cnierr.New(cnierr.Config, "a Not Found", "", "not found, not\nfound, nOT fOUND"), "a Not-Found: not-found, not-found, nOT-fOUND"},
	}
	for _, c := range cases {
		if got := c.f.Error(); got != c.want {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	}
}

func TestCauseAndAll(t *testing.T) {
	a := cnierr.New(cnierr.State, "file x", "", "open: %w", fs.ErrPermission)
	if !errors.Is(a, fs.ErrPermission) {
		t.Error("the cause is lost")
	}
	b := cnierr.New(cnierr.Config, "pod y", "", "is wrong")
	err := fmt.Errorf("plan: %w", errors.Join(a, errors.New("other"), fmt.Errorf("in: %w", errors.Join(b))))
	all := cnierr.All(err)
	if len(all) != 2 || all[0] != a || all[1] != b {
		t.Errorf("errors %v", all)
	}
	if cnierr.All(nil) != nil || cnierr.All(errors.New("x")) != nil {
		t.Error("All returned errors for input that has none")
	}
}

func TestQuote(t *testing.T) {
	if got := cnierr.Quote("a\nb\"\xff"); got != `"a\nb\"\xff"` {
		t.Errorf("got %s", got)
	}
	long := strings.Repeat("é", 65)
	if got, want := cnierr.Quote(long), `"`+strings.Repeat("é", 64)+`…"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := cnierr.Quote(long[:128]); got != `"`+long[:128]+`"` {
		t.Errorf("64 runes are cut: %s", got)
	}
}

func FuzzBound(f *testing.F) {
	f.Add("not found\nhere", 10)
	f.Add("\xff\xfeé\u202e", 3)
	f.Add(strings.Repeat("é", 40), 41)
	f.Fuzz(func(t *testing.T, s string, limit int) {
		if limit < 0 || limit > 1<<16 {
			return
		}
		got := cnierr.Hyphenate(cnierr.Bound(s, limit))
		assert.LessOrEqual(t, len(got), limit)
		assert.True(t, utf8.ValidString(got), "utf8.ValidString(got)")
		assert.NotRegexp(t, "[\n\r\x00\u202e]", got)
		assert.NotContains(t, strings.ToLower(got), "not found")
	})
}
