// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package build

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestModuleText(t *testing.T) {
	upstream := `module k8s.io/kubernetes

go 1.24.0

require (
	github.com/spf13/cobra v1.9.1
	go.etcd.io/etcd/api/v3 v3.6.4 // indirect
	go.etcd.io/etcd/client/v3 v3.6.4
	k8s.io/api v0.0.0
	k8s.io/kubelet v0.0.0 // indirect
	k8s.io/klog/v2 v2.130.1
)

replace (
	k8s.io/api => ./staging/src/k8s.io/api
	k8s.io/kubelet => ./staging/src/k8s.io/kubelet
)
`
	want := `module github.com/weftnet/weft/test/lab/kube

go 1.27.0

require k8s.io/kubernetes v1.34.2
require go.etcd.io/etcd/server/v3 v3.6.4
replace k8s.io/api => k8s.io/api v0.34.2
replace k8s.io/kubelet => k8s.io/kubelet v0.34.2
tool k8s.io/kubernetes/cmd/kube-proxy
`
	if diff := cmp.Diff(want, moduleText(upstream, "v1.34.2")); diff != "" {
		t.Errorf("module (-want +got):\n%s", diff)
	}
}

func TestNewestOf(t *testing.T) {
	versions := []string{"v1.3.4", "v1.34.0", "v1.34.2", "v1.34.10", "v1.34.11-rc.0", "v1.35.1", "v1.36.0-alpha.1"}
	for version, want := range map[string]string{"v1.34.": "v1.34.10", "v1.35.": "v1.35.1", "v1.36.": "", "v2.0.": ""} {
		if got := newestOf(versions, version); got != want {
			t.Errorf("newest of %s is %q, want %q", version, got, want)
		}
	}
	if got := newestOf(nil, "v1.34."); got != "" {
		t.Errorf("newestOf(nil) = %q, want an empty string", got)
	}
}

// The hash depends on the build inputs and on nothing else.
func TestHash(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module m\n")
	r := recipe{name: "set", module: dir}
	seen := map[string]string{}

	check := func(what string, r recipe, fresh bool) {
		t.Helper()
		hash, err := r.hash()
		if err != nil {
			t.Fatal(err)
		}
		if earlier, ok := seen[hash]; ok == fresh {
			t.Errorf("%s: hash %s, as with %q", what, hash, earlier)
		}
		seen[hash] = what
	}

	check("a module", r, true)
	write("README.md", "text")
	check("a README", r, false)
	write("go.sum", "sum\n")
	check("its sums", r, true)
	write("main.go", "package main\n")
	check("a source", r, true)
	check("a flag", recipe{name: "set", module: dir, jobs: []job{{cgo: true}}}, true)
}

func TestUnsupportedContainerd(t *testing.T) {
	_, err := Builder{}.Containerd(t.Context(), "1.6")
	if err == nil || !strings.Contains(err.Error(), `"1.6": use 1.7 or 2`) {
		t.Errorf("got %v, want an error that lists the supported versions", err)
	}
}

// A cached set is not rebuilt. The recipe is invalid, so a rebuild would fail.
func TestCached(t *testing.T) {
	root := t.TempDir()
	b := Builder{Root: root, Progress: t.Output()}
	r := recipe{name: "set", module: root, jobs: []job{{targets: []string{"none"}}}}
	if _, err := b.set(t.Context(), r); err == nil {
		t.Fatal("building an invalid recipe succeeded")
	}
	hash, err := r.hash()
	if err != nil {
		t.Fatal(err)
	}
	want := filepath.Join(b.Cache(), "set-"+hash, "bin")
	if err := os.MkdirAll(want, 0o755); err != nil {
		t.Fatal(err)
	}
	got, err := b.set(t.Context(), r)
	if err != nil || got.Dir != want {
		t.Errorf("set is %q, %v, want %q", got.Dir, err, want)
	}
}

// A checkout that lacks the commit gets advice, and the failure is not cached as a build.
func TestReleaseWithoutHistory(t *testing.T) {
	b := Builder{Root: t.TempDir(), Progress: t.Output()}
	for range 2 {
		_, err := b.Release(t.Context(), strings.Repeat("1", 40))
		if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
			t.Errorf("got %v, want advice to fetch the history", err)
		}
	}
}

func TestPrebuiltKubernetes(t *testing.T) {
	b := Builder{Root: t.TempDir()}
	dir := t.TempDir()
	for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kubectl"} {
		if _, _, err := b.Kubernetes(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "needs "+name+":") {
			t.Errorf("got %v, want an error that names %s", err, name)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho Kubernetes v1.34.3\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	set, version, err := b.Kubernetes(t.Context(), dir)
	if got := strings.Join(set.Command("etcd"), " "); err != nil || version != "v1.34.3" || got != dir+"/etcd" {
		t.Errorf("got version %q, command %q and error %v; want v1.34.3 and the directory's etcd", version, got, err)
	}
}
