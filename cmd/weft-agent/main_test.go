// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestRun checks the output and exit code of invocations that do not start the agent.
func TestRun(t *testing.T) {
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good.yaml"), filepath.Join(dir, "bad.yaml")
	for path, text := range map[string]string{
		good: "cni: {binDir: " + dir + ", confDir: " + dir + "}\nstateDir: " + dir + "/state\nsocketDir: " + dir + "/run\n",
		bad:  "nodeName: n1\nx: 1\ncni: {binDir: bin}\n",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	named := func() (string, error) { return " Host-1 \n", nil }

	for name, c := range map[string]struct {
		args           []string
		hostname       func() (string, error)
		code           int
		stdout, stderr string // exact, or a substring if it starts with "…"
	}{
		"help":         {args: []string{"--help"}, hostname: named, code: 0, stdout: usage},
		"help command": {args: []string{"help"}, hostname: named, code: 0, stdout: usage},
		"help of one":  {args: []string{"install", "-h"}, hostname: named, code: 0, stdout: usage},
		"version":      {args: []string{"--version"}, hostname: named, code: 0, stdout: "…weft-agent "},
		"unknown command": {
			args:     []string{"frob"},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: unknown command \"frob\"; valid commands: run, check-config, install, uninstall, withdraw, self-test, dhcp-daemon\nSee weft-agent --help.\n",
		},
		"unknown flag": {
			args:     []string{"--frob"},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: flag provided but not defined: -frob\nSee weft-agent --help.\n",
		},
		"an argument": {
			args:     []string{"run", "x"},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: unexpected argument \"x\"\nSee weft-agent --help.\n",
		},
		"another's flag": {
			args:     []string{"install", "--force"},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: flag --force belongs to weft-agent uninstall\nSee weft-agent --help.\n",
		},
		"a good file": {
			args:     []string{"check-config", "--config", good},
			hostname: named,
			code:     0,
			stdout:   "the configuration is valid\n",
		},
		"flags first": {
			args:     []string{"check-config", "--config", good, "--node-name", "B"},
			hostname: named,
			code:     2,
			stderr:   "…flag --node-name: nodeName: \"B\" is not a valid node name",
		},
		"the alias": {
			args:     []string{"check-config", "--config", good, "--enable-cilium-network-driver"},
			hostname: named,
			code:     0,
			stdout:   "the configuration is valid\n",
		},
		"a bad file": {
			args:     []string{"run", "--config", bad},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: " + bad + ":2: x: unknown key\nweft-agent: " + bad + ":3: cni.binDir: \"bin\" is not an absolute path\n",
		},
		"no file": {
			args:     []string{"--config", dir + "/none"},
			hostname: named,
			code:     2,
			stderr:   "weft-agent: " + dir + "/none: cannot be read: no such file or directory\n",
		},
		"no name": {
			args:     []string{"check-config"},
			hostname: func() (string, error) { return "", errors.New("none") },
			code:     2,
			stderr:   "…weft-agent: nodeName: is not set",
		},
		"nothing to install": {
			args:     []string{"install", "--config", good, "--source", dir + "/none"},
			hostname: named,
			code:     1,
			stderr:   "…weft-agent: ",
		},
	} {
		var stdout, stderr bytes.Buffer
		h := host{hostname: c.hostname, stdout: &stdout, stderr: &stderr}
		assert.Equal(t, c.code, h.run(t.Context(), c.args), name)
		for _, out := range []struct{ got, want string }{{stdout.String(), c.stdout}, {stderr.String(), c.stderr}} {
			part, some := strings.CutPrefix(out.want, "…")
			if some {
				assert.Contains(t, out.got, part, name)
			} else {
				assert.Equal(t, out.want, out.got, name)
			}
		}
	}

	_, err := os.Stat(filepath.Join(dir, "run"))
	assert.Error(t, err, "socketDir was created")
}

// Install and uninstall use the configured paths and are idempotent.
func TestInstall(t *testing.T) {
	dir := t.TempDir()
	bin, source := filepath.Join(dir, "bin"), filepath.Join(dir, "image")
	for _, d := range []string{bin, source} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	plugin := filepath.Join(source, "weft-cni")
	if err := os.WriteFile(plugin, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(dir, "agent.yaml")
	text := "nodeName: n1\nstateDir: " + dir + "/state\nsocketDir: " + dir + "/run\ncni: {binDir: " + bin + ", confDir: " + dir + "}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		args  []string
		said  string
		there bool
	}{
		{[]string{"install", "--source", plugin}, "installed weft-cni in " + bin, true},
		{[]string{"install", "--source", plugin}, "already up to date", true},
		{[]string{"uninstall"}, "weft-cni", false},
		{[]string{"uninstall"}, "", false},
	} {
		var out bytes.Buffer
		h := host{hostname: os.Hostname, stdout: &out, stderr: &out}
		code := h.run(t.Context(), append(c.args, "--config", file))
		_, err := os.Stat(filepath.Join(bin, "weft-cni"))
		if code != 0 || !strings.Contains(out.String(), c.said) || (err == nil) != c.there {
			t.Errorf("%v: exit %d, %v\n%s", c.args, code, err, out.String())
		}
	}
}

func TestOnlyTheDefaultNameChangesBesideMultus(t *testing.T) {
	for setting, want := range map[string]string{"": "00-multus.conflist_weft.conflist", "confName: 00-a.conflist": "00-a.conflist"} {
		dir := t.TempDir()
		file := filepath.Join(dir, "agent.yaml")
		err := errors.Join(os.WriteFile(file, []byte("cni: {confDir: "+dir+", "+setting+"}"), 0o600),
			os.WriteFile(filepath.Join(dir, "00-multus.conf"), []byte(`{"type":"multus"}`), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if cfg, err := (host{nodeName: "n1"}).loadConfig(options{config: file}); err != nil || cfg.CNI.ConfName != want {
			t.Errorf("with %q: got %s, %v; want %s", setting, cfg.CNI.ConfName, err, want)
		}
	}
}
