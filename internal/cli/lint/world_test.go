// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/rule"
)

// hostile is a name with terminal escape sequences.
const hostile = `"web\e[31m\e]0;x\a\u009b2J\u202e"`

const hostilePod = `apiVersion: v1
kind: Pod
metadata:
  name: ` + hostile + `
  namespace: ` + hostile + `
  annotations: {k8s.v1.cni.cncf.io/networks: ` + hostile + `}
`

// One unreadable file does not stop the rest of its directory from being checked.
func TestLoadSkipsUnreadableFiles(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mkfifo(filepath.Join(dir, "a.yaml"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("b.yaml", filepath.Join(dir, "b.yaml")); err != nil {
		t.Fatal(err)
	}
	large := filepath.Join(dir, "c.yaml")
	if err := os.WriteFile(large, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(large, input.MaxBytes+1); err != nil {
		t.Fatal(err)
	}
	good := filepath.Join(dir, "d.yaml")
	if err := os.WriteFile(good, []byte(hostilePod), 0o600); err != nil {
		t.Fatal(err)
	}

	w, err := lint.Load(t.Context(), input.Options{Paths: []string{dir}}, "")
	if err != nil {
		t.Fatal(err)
	}
	if files, pods, _, _ := w.Counts(); files != 1 || pods != 1 {
		t.Errorf("%d files and %d pods", files, pods)
	}
	for _, want := range []string{"a.yaml: is not a regular file", "b.yaml: ", "c.yaml: is too large"} {
		if err := w.Unread(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v lacks %q", err, want)
		}
	}

	if w, err = lint.Load(t.Context(), input.Options{Paths: []string{good}}, ""); err != nil || w.Unread() != nil {
		t.Error(err, w.Unread())
	}
	if _, err := lint.Load(t.Context(), input.Options{Paths: []string{good, large}}, ""); err == nil {
		t.Error("no error for an unreadable file that was named explicitly")
	}
}

// A hostNetwork pod gets a warning and no attachments.
func TestHostNetwork(t *testing.T) {
	dir := t.TempDir()
	pods := `apiVersion: v1
kind: Pod
metadata: {name: proxy, annotations: {k8s.v1.cni.cncf.io/networks: nosuch}}
spec: {hostNetwork: true}
---
{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "server"}, "spec": {"hostNetwork": true}}
---
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: proxy}, spec: {template: {spec: {hostNetwork: true}}}}
`
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pods.yaml"), []byte(pods), 0o600))
	w, err := lint.Load(t.Context(), input.Options{Paths: []string{dir}}, "")
	require.NoError(t, err)

	report := w.Lint(t.Context())
	assert.Empty(t, report.Faults)
	require.Len(t, report.Warnings, 1)
	assert.Equal(t, 3, report.Warnings[0].Source.Line)
	assert.Contains(t, report.Warnings[0].Text, "spec.hostNetwork")

	e, err := w.Explain(t.Context(), "", t.TempDir())
	require.NoError(t, err)
	require.False(t, e.Faulty(), "e.Faulty()")
	require.Len(t, e.Pods, 3)
	require.Len(t, e.Pods[0].Warnings, 1)
	for _, p := range e.Pods {
		assert.Empty(t, p.Attachments, "pod %s", p.Name)
		assert.Len(t, p.Decisions, 1, "pod %s", p.Name)
	}
}

// A missing IPAM plugin is an error only if the main plugin is known to execute it.
func TestExplainMissingIPAM(t *testing.T) {
	bin := t.TempDir()
	for _, name := range []string{"bridge", "own"} {
		require.NoError(t, os.WriteFile(filepath.Join(bin, name), []byte("#!"), 0o700))
	}
	for kind, faulty := range map[string]bool{"bridge": true, "own": false} {
		file := filepath.Join(t.TempDir(), "a.yaml")
		text := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","annotations":{"k8s.v1.cni.cncf.io/networks":"n"}}}
{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"n"},"spec":{"config":"{\"type\":\"` + kind + `\",\"ipam\":{\"type\":\"nosuch\"}}"}}`
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "}\n{", "}\n---\n{")), 0o600))
		w, err := lint.Load(t.Context(), input.Options{Paths: []string{file}}, "")
		require.NoError(t, err)
		e, err := w.Explain(t.Context(), "", bin)
		require.NoError(t, err, kind)
		require.Len(t, e.Pods, 1, kind)
		require.NotEqual(t, faulty, e.Pods[0].OK, kind)
		require.Equal(t, 1, len(e.Pods[0].Faults)+len(e.Pods[0].Warnings), kind)
		want := map[bool]rule.ID{true: "missing-plugin", false: "missing-ipam-plugin"}[faulty]
		assert.Equal(t, want, append(e.Pods[0].Faults, e.Pods[0].Warnings...)[0].Rule, kind)
	}
}

// Control characters from the input never reach the terminal.
func TestNothingIsPrintedRaw(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pod.yaml")
	if err := os.WriteFile(file, []byte(hostilePod), 0o600); err != nil {
		t.Fatal(err)
	}
	w, err := lint.Load(t.Context(), input.Options{Paths: []string{file}}, "")
	if err != nil {
		t.Fatal(err)
	}
	e, err := w.Explain(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := e.WriteTable(&out); err != nil {
		t.Fatal(err)
	}
	if err := w.Lint(t.Context()).WriteTable(&out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "web\ufffd[31m") {
		t.Errorf("the name is not shown:\n%q", out.String())
	}
	if strings.ContainsAny(out.String(), "\x1b\a\u009b\u202e") {
		t.Errorf("shown raw:\n%q", out.String())
	}
}
