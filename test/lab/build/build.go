// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package build compiles the lab's binaries from Go modules and caches them.
//
// Related binaries, such as containerd and runc, form a Set. A set is built on first use and stored in
// <repository>/.cache/lab under a hash of its module files, sources, flags and Go version. If several
// processes need the same set, one builds it and the others wait.
package build

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Set is a directory of binaries.
type Set struct{ Dir string }

// Path returns the path of the named binary.
func (s Set) Path(name string) string { return filepath.Join(s.Dir, name) }

// Has reports whether the set includes the named binary.
func (s Set) Has(name string) bool {
	_, err := os.Stat(s.Path(name))
	return err == nil
}

// Builder builds the sets of one checkout.
type Builder struct {
	Root     string    // the repository
	Progress io.Writer // receives progress messages
}

// Root returns the root of the repository that contains dir.
func Root(dir string) (string, error) {
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := os.Stat(filepath.Join(d, "test/lab/kube/go.mod")); err == nil {
			return d, nil
		}
		if d == filepath.Dir(d) {
			return "", fmt.Errorf("%s is not inside the Weft repository", dir)
		}
	}
}

// Cache returns the lab's cache directory, which is safe to delete.
func (b Builder) Cache() string { return filepath.Join(b.Root, ".cache", "lab") }

// job is one invocation of go build.
type job struct {
	cgo     bool
	flags   []string
	targets []string // packages; "tool" for all tools of the module
}

// recipe describes how to build a set.
type recipe struct {
	name   string
	module string // directory of the module
	jobs   []job
}

// Containerd17 selects containerd 1.7, which supports only CNI 1.0 and an older config format.
const Containerd17 = "1.7"

// Containerd builds containerd, its shim and ctr. version is Containerd17, or "2" or empty for 2.x.
func (b Builder) Containerd(ctx context.Context, version string) (Set, error) {
	switch version {
	case "", "2":
		return b.Runtime(ctx)
	case Containerd17:
		return b.set(ctx, recipe{
			name:   "containerd-1.7",
			module: filepath.Join(b.Root, "test/lab/containerd-1.7"),
			jobs:   []job{{flags: []string{"-tags=no_btrfs no_devmapper no_zfs no_aufs", "-ldflags=-s -w"}, targets: []string{"tool"}}},
		})
	default:
		return Set{}, fmt.Errorf("unsupported containerd version %q: use 1.7 or 2", version)
	}
}

// Runtime builds containerd 2.x, its shim, ctr and runc.
func (b Builder) Runtime(ctx context.Context) (Set, error) {
	const containerd = "github.com/containerd/containerd/v2/cmd/"
	return b.set(ctx, recipe{name: "runtime", module: filepath.Join(b.Root, "test/lab/runtime"), jobs: []job{
		{
			flags:   []string{"-tags=no_btrfs no_devmapper no_zfs", "-ldflags=-s -w"},
			targets: []string{containerd + "containerd", containerd + "containerd-shim-runc-v2", containerd + "ctr"},
		},
		{
			cgo:     true, // runc enters namespaces before Go's runtime starts, and links libseccomp
			flags:   []string{"-tags=seccomp", "-ldflags=-s -w"},
			targets: []string{"github.com/opencontainers/runc"},
		},
	}})
}

// Plugins builds the reference CNI plugins.
func (b Builder) Plugins(ctx context.Context) (Set, error) {
	return b.set(ctx, recipe{
		name:   "plugins",
		module: filepath.Join(b.Root, "build/plugins"),
		jobs:   []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{"tool"}}},
	})
}

// Helm builds the helm command.
func (b Builder) Helm(ctx context.Context) (Set, error) {
	return b.set(ctx, recipe{
		name:   "helm",
		module: filepath.Join(b.Root, "test/lab/helm"),
		jobs:   []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{"tool"}}},
	})
}

// Multus builds thin and thick Multus and the whereabouts plugin.
func (b Builder) Multus(ctx context.Context) (Set, error) {
	return b.set(ctx, recipe{
		name:   "multus",
		module: filepath.Join(b.Root, "test/lab/multus"),
		jobs:   []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{"tool"}}},
	})
}

// ThickMultus builds only multus-daemon and multus-shim.
func (b Builder) ThickMultus(ctx context.Context) (Set, error) {
	const cmd = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/"
	return b.set(ctx, recipe{
		name:   "thick-multus",
		module: filepath.Join(b.Root, "test/lab/multus"),
		jobs:   []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{cmd + "multus-daemon", cmd + "multus-shim"}}},
	})
}

// MultusSource returns the directory of a module that the Multus set is built from.
func (b Builder) MultusSource(ctx context.Context, module string) (string, error) {
	return b.source(ctx, filepath.Join(b.Root, "test/lab/multus"), module)
}

// CoreDNS builds the cluster's DNS server.
func (b Builder) CoreDNS(ctx context.Context) (Set, error) {
	return b.set(ctx, recipe{
		name:   "coredns",
		module: filepath.Join(b.Root, "test/lab/coredns"),
		jobs:   []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{"."}}},
	})
}

// Cilium builds daemon (Cilium's agent), responder and cilium-cni. It also returns the directory of their
// module, which holds the BPF sources and the CRDs.
func (b Builder) Cilium(ctx context.Context) (_ Set, source string, err error) {
	dir := filepath.Join(b.Root, "test/lab/cilium")
	if source, err = b.source(ctx, dir, "github.com/cilium/cilium"); err != nil {
		return Set{}, "", err
	}
	set, err := b.set(ctx, recipe{name: "cilium", module: dir, jobs: []job{{flags: []string{"-ldflags=-s -w"}, targets: []string{"tool"}}}})
	return set, source, err
}

// source returns the directory of a module that the module in dir requires.
func (b Builder) source(ctx context.Context, dir, module string) (string, error) {
	if _, err := b.goCommand(ctx, dir, nil, "mod", "download", module); err != nil {
		return "", err
	}
	out, err := b.goCommand(ctx, dir, nil, "list", "-m", "-f={{.Dir}}", module)
	return strings.TrimSpace(out), err
}

// set builds a recipe unless it is already cached.
func (b Builder) set(ctx context.Context, r recipe) (Set, error) {
	hash, err := r.hash()
	if err != nil {
		return Set{}, fmt.Errorf("hash %s: %w", r.module, err)
	}
	dir := filepath.Join(b.Cache(), r.name+"-"+hash)
	done := Set{Dir: filepath.Join(dir, "bin")}
	if complete(done) {
		return done, nil
	}

	unlock, err := b.lock(ctx, r.name)
	if err != nil {
		return Set{}, err
	}
	defer unlock()
	if complete(done) { // another process built it while we waited
		return done, nil
	}

	start := time.Now()
	fmt.Fprintf(b.Progress, "lab: building %s (once; minutes with an empty Go cache)\n", r.name)
	tmp := filepath.Join(dir, "bin.tmp")
	if err := os.MkdirAll(tmp, 0o755); err != nil {
		return Set{}, err
	}
	for _, j := range r.jobs {
		if err := b.run(ctx, r.module, tmp, j); err != nil {
			return Set{}, fmt.Errorf("build %s: %w", r.name, err)
		}
	}

	if err := os.Rename(tmp, done.Dir); err != nil {
		return Set{}, err
	}
	fmt.Fprintf(b.Progress, "lab: built %s in %.0f s\n", r.name, time.Since(start).Seconds())
	return done, nil
}

func complete(s Set) bool {
	_, err := os.Stat(s.Dir)
	return err == nil
}

// run invokes go build with flags that make the output reproducible.
func (b Builder) run(ctx context.Context, module, out string, j job) error {
	args := slices.Concat([]string{"build", "-mod=readonly", "-buildvcs=false", "-trimpath"}, j.flags,
		[]string{"-o", out + string(filepath.Separator)}, j.targets)
	cgo := "CGO_ENABLED=0"
	if j.cgo {
		cgo = "CGO_ENABLED=1"
	}
	_, err := b.goCommand(ctx, module, []string{cgo}, args...)
	return err
}

// goCommand runs the go command in a module and returns its stdout.
func (b Builder) goCommand(ctx context.Context, module string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = module
	cmd.Env = slices.Concat(os.Environ(), []string{"GOWORK=off", "GOFLAGS="}, env)
	var stdout strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, b.Progress
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go %s in %s: %w", args[0], module, err)
	}
	return stdout.String(), nil
}

// hash covers every input that affects the binaries.
func (r recipe) hash() (string, error) {
	h := sha256.New()
	fmt.Fprintf(h, "%s %s %s %+v\n", runtime.Version(), runtime.GOOS, runtime.GOARCH, r.jobs)
	sources := os.DirFS(r.module)
	err := fs.WalkDir(sources, ".", func(name string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(name); err != nil || strings.HasSuffix(name, "_test.go") || ext != ".go" && ext != ".mod" && ext != ".sum" {
			return err
		}
		content, err := fs.ReadFile(sources, name)
		fmt.Fprintf(h, "%s %d\n%s\n", name, len(content), content)
		return err
	})
	return hex.EncodeToString(h.Sum(nil))[:16], err
}

// lock serializes builds of the named set across processes.
func (b Builder) lock(ctx context.Context, name string) (unlock func(), err error) {
	return Lock(ctx, b.Cache(), name, func() {
		fmt.Fprintf(b.Progress, "lab: waiting for another process that builds %s\n", name)
	})
}

// Lock takes an exclusive file lock on dir/name.lock, creating dir if needed. The kernel releases it
// when the process exits. If the lock is busy, Lock calls waiting once and blocks until the lock is
// free or ctx is done.
func Lock(ctx context.Context, dir, name string, waiting func()) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, name+".lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for notified := false; ; notified = true {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { f.Close() }, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			f.Close()
			return nil, &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
		}
		if !notified {
			waiting()
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, fmt.Errorf("wait for %s: %w", f.Name(), context.Cause(ctx))
		case <-tick.C:
		}
	}
}
