// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podcache_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/vmistatus"
	"github.com/weftnet/weft/vmistatus/podcache"
)

func TestRoundTrip(t *testing.T) {
	c := podcache.New(t.TempDir())
	missing := func(when string) {
		t.Helper()
		if _, err := c.Read("uid", "red"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: got the error %v, want ErrNotExist", when, err)
		}
	}
	missing("nothing there")
	want := vmistatus.PodRead{PodIP: "10.0.0.1", PodIPs: []string{"10.0.0.1", "fd10::1"}}
	if err := c.Write("uid", "red", want); err != nil {
		t.Fatal(err)
	}
	got, err := c.Read("uid", "red")
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("got the error %v and the entry (-want +got):\n%s", err, diff)
	}
	for range 2 {
		if err := c.Remove("uid", "red"); err != nil {
			t.Error(err)
		}
	}
	missing("removed")
	c = podcache.New(filepath.Join(t.TempDir(), "later"))
	missing("no root")
}

// Read distinguishes missing, unreadable and valid files.
func TestOutcomes(t *testing.T) {
	for _, r := range []struct {
		name, text string
		want       vmistatus.PodRead
		err        string
	}{
		{name: "KubeVirt's", text: `{"iface": {"name": "red", "bridge": {}}, "podIP": "10.0.0.1", "podIPs": ["10.0.0.1"], "networkState": 2}`, want: vmistatus.PodRead{PodIP: "10.0.0.1", PodIPs: []string{"10.0.0.1"}}},
		{name: "no address", text: `{"networkState": 1}`},
		{name: "torn", text: "{", err: "unexpected end"},
		{name: "empty", text: "", err: "unexpected end"},
		{name: "null", text: "null", err: "got null"},
		{name: "a wrong type", text: `{"podIP": 5}`, err: "cannot unmarshal number"},
		{name: "two values", text: `{}{}`, err: "after top-level value"},
		{name: "huge", text: strings.Repeat(" ", 300<<10) + "{}", err: "more than"},
		{name: "deep", text: strings.Repeat("[", 200<<10), err: "exceeded max depth"},
	} {
		root := t.TempDir()
		require.NoError(t, os.MkdirAll(filepath.Join(root, "uid"), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, "uid", "red"), []byte(r.text), 0o644))

		got, err := podcache.New(root).Read("uid", "red")
		assert.Equal(t, r.want, got, r.name)
		if r.err == "" {
			assert.NoError(t, err, r.name)
		} else {
			assert.ErrorContains(t, err, r.err, r.name)
		}
		assert.NotErrorIs(t, err, fs.ErrNotExist, r.name)
	}
}

// Symbolic links, special files and odd names must not escape the root or block a read.
func TestPathsStayInRoot(t *testing.T) {
	top := t.TempDir()
	secret := filepath.Join(top, "secret")
	root := filepath.Join(top, "root")

	require.NoError(t, os.WriteFile(secret, []byte(`{"podIP": "10.6.6.6"}`), 0o644))
	require.NoError(t, os.MkdirAll(filepath.Join(root, "uid", "dir"), 0o755))
	require.NoError(t, os.Symlink("../../secret", filepath.Join(root, "uid", "link")))
	require.NoError(t, os.Symlink(secret, filepath.Join(root, "uid", "absolute")))
	require.NoError(t, os.Symlink("..", filepath.Join(root, "up")))
	require.NoError(t, unix.Mkfifo(filepath.Join(root, "uid", "pipe"), 0o644))

	c := podcache.New(root)
	for _, at := range [][2]string{
		{"uid", "link"},
		{"uid", "absolute"},
		{"uid", "pipe"},
		{"uid", "dir"},
		{"up", "secret"},
		{"..", "secret"},
		{"uid", "../../secret"},
		{"", "secret"},
		{"uid", ""},
		{"uid", "."},
		{"uid", "a\x00b"},
	} {
		got, err := c.Read(types.UID(at[0]), at[1])
		assert.Error(t, err, "read of %q", at)
		assert.NotErrorIs(t, err, fs.ErrNotExist, "read of %q", at)
		assert.Empty(t, got.PodIP, "read of %q", at)

		errWrite := c.Write(types.UID(at[0]), at[1], vmistatus.PodRead{})
		if replaceable := slices.Contains([]string{"link", "absolute", "pipe"}, at[1]); !replaceable {
			assert.Error(t, errWrite, "write to %q", at)
		}
	}

	outside, err := os.ReadFile(secret)
	require.NoError(t, err)
	assert.Contains(t, string(outside), "10.6.6.6", "the file outside the root")
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"podIP": "10.0.0.1", "podIPs": ["10.0.0.1"], "networkState": 2}`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := podcache.Parse(text)
		if err != nil && (r.PodIP != "" || r.PodIPs != nil) {
			t.Errorf("an error with a result: %v", r)
		}
	})
}
