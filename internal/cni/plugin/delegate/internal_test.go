// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// LockOwners returns the sorted PIDs from holders, for the external tests.
func LockOwners(lock *os.File) ([]int, error) {
	found, err := lockOwners(lock)
	return slices.Sorted(maps.Keys(found)), err
}

func TestAtLeast(t *testing.T) {
	tests := []struct {
		version      string
		major, minor int
		want         bool
	}{
		{"", 0, 4, false},
		{"0.3.1", 0, 4, false},
		{"0.4.0", 0, 4, true},
		{"0.10.0", 0, 4, true},
		{"1.0.0", 0, 4, true},
		{"1.0.0", 1, 1, false},
		{"1.1.0", 1, 1, true},
		{"2.0.0", 1, 1, true},
		{"x", 0, 4, false},
		{"1", 0, 4, false},
		{"-1.4", 0, 4, false},
	}
	for _, test := range tests {
		if got := atLeast(test.version, test.major, test.minor); got != test.want {
			t.Errorf("atLeast(%q, %d, %d) = %v", test.version, test.major, test.minor, got)
		}
	}
}

func TestBaseEnv(t *testing.T) {
	for _, test := range []struct{ env, want []string }{
		{nil, []string{"PATH=" + defaultPath}},
		{[]string{"PATH=", "CNI_IFNAME=eth0"}, []string{"PATH=" + defaultPath}},
		{[]string{"PATH=/bin", "GOMAXPROCS=3", "A=b=c"}, []string{"PATH=/bin", "GOMAXPROCS=3", "A=b=c"}},
	} {
		cmd := exec.Cmd{Env: baseEnv(test.env)}
		if got := cmd.Environ(); !slices.Equal(got, test.want) {
			t.Errorf("with %q a plugin gets %q, want %q", test.env, got, test.want)
		}
	}
}

// Any ADD output becomes either a valid prevResult or an *Error with a code and a bounded text.
func FuzzAnswer(f *testing.F) {
	for _, seed := range []string{
		``, `{}`, `{"code":0,"msg":""}`, `{"code":7}`, `{"code":-1,"msg":"x"}`, `{"code":1e99}`, `{"msg":7}`, `{"code":11,"msg":"x","details":"y"}`,
		`{"cniVersion":"0.2.0","ip4":{"ip":"10.0.0.1/8"}}`, `{"cniVersion":"1.0.0","interfaces":[null]}`, "{\"msg\":\"\xff\"}",
	} {
		f.Add([]byte(seed), "1.0.0")
		f.Add([]byte(seed), "0.2.0")
	}
	f.Fuzz(func(t *testing.T, stdout []byte, version string) {
		c := Call{Network: netconf.Network{Name: "n", CNIVersion: version, Plugins: []netconf.Plugin{{Type: "p", Conf: []byte(`{"type":"p"}`)}}}}
		out, prev, err := c.parseResult(0, stdout)
		if err != nil {
			e, ok := err.(*Error) //nolint:errorlint // must not be wrapped
			require.True(t, ok, "got the error %v", err)
			require.NotZero(t, e.Code)
			require.Equal(t, "p", e.Plugin)
			require.Nil(t, out)
			if len(e.Msg) > maxText+8 {
				require.Error(t, e.Err)
			}
			require.True(t, utf8.ValidString(e.Msg), "text of %d bytes, valid %v", len(e.Msg), utf8.ValidString(e.Msg))
			return
		}
		conf, err := pluginConf(c.Network, 0, injected{prevResult: prev})
		require.NoError(t, err)
		_, err = netconf.ParseObject(conf)
		require.NoError(t, err, "configuration of the next plugin: %s", conf)
	})
}
