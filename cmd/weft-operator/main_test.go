// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestRun checks output and exit codes for invocations that exit before starting.
func TestRun(t *testing.T) {
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	text := "{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: 'http://127.0.0.1:1'}}]}"
	require.NoError(t, os.WriteFile(kubeconfig, []byte(text), 0o600))

	for name, c := range map[string]struct {
		args           []string
		code           int
		stdout, stderr string // exact, or a substring if it starts with "…"
	}{
		"help":         {[]string{"--help"}, 0, usage, ""},
		"version":      {[]string{"--version"}, 0, "…weft-operator ", ""},
		"unknown flag": {[]string{"--frob"}, 2, "", "weft-operator: flag provided but not defined: -frob\nSee weft-operator --help.\n"},
		"an argument":  {[]string{"run"}, 2, "", "weft-operator: unexpected argument \"run\"\nSee weft-operator --help.\n"},
		"a format":     {[]string{"--log-format=xml"}, 2, "", "…--log-format"},
		"all errors at once": {
			[]string{"--api-rate=0", "--webhook", "--webhook-address=x", "--webhook-secret=A", "--lease=1s", "--certificate-life=1s"},
			2, "",
			"weft-operator: flag --webhook-address: address x: missing port in address\nweft-operator: flag --certificate-life: 1s is too short; the minimum is 3s\n" +
				"weft-operator: flag --webhook-secret: \"A\" is not a valid Kubernetes object name\nweft-operator: flag --api-rate: 0 is not between 1 and 10000\nweft-operator: flag --lease: 1s is too short; the minimum is 2s\n",
		},
		"pods alone":    {[]string{"--webhook-pods"}, 2, "", "weft-operator: flag --webhook-pods: needs --webhook\n"},
		"a delay":       {[]string{"--deleted-node-delay=-1m"}, 2, "", "weft-operator: flag --deleted-node-delay: -1m0s is negative\n"},
		"another delay": {[]string{"--sticky-release-delay=-1m"}, 2, "", "weft-operator: flag --sticky-release-delay: -1m0s is negative\n"},
		"no kubeconfig": {[]string{"--kubeconfig=" + kubeconfig + "x"}, 2, "", "…kubeconfig: "},
		"no address":    {[]string{"--kubeconfig=" + kubeconfig, "--metrics-address=nowhere"}, 1, "", "…listen for metrics and health"},
	} {
		t.Run(name, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			assert.Equal(t, c.code, (host{stdout: &stdout, stderr: &stderr}).run(t.Context(), c.args))
			for what, pair := range map[string][2]string{"stdout": {stdout.String(), c.stdout}, "stderr": {stderr.String(), c.stderr}} {
				part, in := strings.CutPrefix(pair[1], "…")
				if !in {
					assert.Equal(t, pair[1], pair[0], what)
				} else {
					assert.Contains(t, pair[0], part, what)
				}
			}
		})
	}
}

// TestUsage checks that the help lists every flag with its default.
func TestUsage(t *testing.T) {
	o, err := parse(nil, "here")
	if err != nil || o.config.Namespace != "here" {
		t.Errorf("got %+v, %v; want the namespace here", o, err)
	}
	flagsOf(&o).VisitAll(func(f *flag.Flag) {
		if !strings.Contains(usage, "--"+f.Name) {
			t.Errorf("--%s is not in the help", f.Name)
		}
		switch f.DefValue {
		case "", "false", "here":
		default:
			if want := strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(strings.ToLower(f.DefValue)); !strings.Contains(usage, "("+want+")") {
				t.Errorf("--%s: the help has no (%s)", f.Name, want)
			}
		}
	})
}
