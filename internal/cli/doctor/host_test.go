// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestPermissionsMatchManifests(t *testing.T) {
	b, err := os.ReadFile("../../../deploy/rbac.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for d := yaml.NewDecoder(bytes.NewReader(b)); ; {
		var role struct {
			Metadata struct{ Name string }
			Rules    []struct {
				Groups    []string `yaml:"apiGroups"`
				Resources []string
				Verbs     []string
			}
		}
		if d.Decode(&role) != nil {
			break
		}
		if role.Metadata.Name != "weft-agent" {
			continue
		}
		for _, rule := range role.Rules {
			for _, resource := range rule.Resources {
				for _, verb := range rule.Verbs {
					want = append(want, strings.TrimSuffix(verb+" "+resource+"."+rule.Groups[0], "."))
				}
			}
		}
	}
	var got []string
	for _, a := range agentPermissions() {
		got = append(got, a.String())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("doctor checks\n%q, the manifests grant\n%q", got, want)
	}
}

func TestHostRoot(t *testing.T) {
	dir := t.TempDir()
	link := func(target, name string) {
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755), os.Symlink(target, filepath.Join(dir, name))); err != nil {
			t.Fatal(err)
		}
	}
	link("/run", "var/run")
	link("../../../..", "up/out")
	link("loop", "loop")
	link("a/../b", "etc/c")
	for path, want := range map[string]string{
		"/var/run/x": "/run/x", "/up/out/etc/passwd": "/etc/passwd", "/../..": "/", "/etc/c": "/etc/b", "/none/x/": "/none/x", "": "/",
	} {
		if got := hostRoot(dir).path(path); got != filepath.Join(dir, want) {
			t.Errorf("%s leads to %s, want %s", path, got, filepath.Join(dir, want))
		}
	}
	if got := hostRoot(dir).path("/loop/x"); !strings.HasPrefix(got, dir) {
		t.Errorf("a loop leads to %s", got)
	}
	if got := hostRoot("").path("/a"); got != "/a" {
		t.Errorf("this machine's /a is %s", got)
	}
}

func FuzzHostRoot(f *testing.F) {
	f.Add("../../../x", "/a/../b")
	f.Add("/", "/l/l/l")
	f.Fuzz(func(t *testing.T, target, path string) {
		dir := t.TempDir()
		if os.Symlink(target, filepath.Join(dir, "l")) != nil {
			return
		}
		if got := hostRoot(dir).path("/l/" + path); got != dir && !strings.HasPrefix(got, dir+"/") {
			t.Errorf("%q with a link to %q leads to %q", path, target, got)
		}
	})
}

func TestCheckTextIsOneLine(t *testing.T) {
	c := newReport()
	c.ok("c", "first\nsecond\tthird\x1b[31m")
	var b strings.Builder
	if err := c.WriteTable(&b); err != nil || !strings.Contains(b.String(), "first second third") || strings.Contains(b.String(), "\x1b") {
		t.Errorf("WriteTable = %q, %v", b.String(), err)
	}
}

func TestIsNode(t *testing.T) {
	h := &host{t: t, dir: t.TempDir()}
	if h.write("etc/cni/net.d/87-podman.conflist", primaryConf); IsNode(h.dir) {
		t.Error("a workstation with Podman counts as a node")
	}
	if h.write("var/lib/kubelet/config.yaml", ""); !IsNode(h.dir) {
		t.Error("a host with a kubelet does not count as a node")
	}
}
