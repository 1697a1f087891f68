// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weftnet/weft/test/lab/build"
)

// Kernel is a Linux version that a VM can boot.
type Kernel string

// Supported kernels.
const (
	Current Kernel = "6.12" // from bookworm-backports
	Old     Kernel = "6.1"  // from bookworm
)

// release is the Debian release that provides the kernels and QEMU.
const release = "bookworm"

// Qemu is the emulator binary. SR-IOV emulation needs version 8 or later.
const Qemu = "qemu-system-x86_64"

// qemuARM64 is the emulator of a Store with ARM64.
const qemuARM64 = "qemu-system-aarch64"

// MissingError reports a missing host dependency and how to install it.
type MissingError struct{ What string }

func (e *MissingError) Error() string {
	return e.What + " is missing; on Debian 12, run \"make vm-install\" as root"
}

// Store caches kernels and base images.
type Store struct {
	Dir      string    // <repository>/.cache/lab/vm
	Progress io.Writer // receives progress messages
	// ARM64 selects that architecture instead of amd64. It needs a Dir of its own, and supports only Served, with the
	// kernel Current and without an IOMMU.
	ARM64 bool
}

// arch returns the name of the VM's architecture in Go and Debian.
func (s Store) arch() string {
	if s.ARM64 {
		return "arm64"
	}
	return "amd64"
}

// apt runs an apt tool with private package lists, leaving the host's untouched.
func (s Store) apt(ctx context.Context, program string, args ...string) (string, error) {
	dir := filepath.Join(s.Dir, "apt")
	for _, d := range []string{"state/lists/partial", "cache/archives/partial"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return "", err
		}
	}
	options := []string{
		"-o", "Dir::State=" + filepath.Join(dir, "state"), "-o", "Dir::State::status=/var/lib/dpkg/status",
		"-o", "Dir::Cache=" + filepath.Join(dir, "cache"), "-o", "APT::Sandbox::User=root",
		"-o", "Dir::Etc::SourceList=" + filepath.Join(dir, "sources.list"), "-o", "Dir::Etc::SourceParts=/dev/null", "-q",
	}
	if s.ARM64 {
		options = append(options, "-o", "APT::Architecture=arm64", "-o", "APT::Architectures=arm64", "-o", "Dir::State::status=/dev/null")
	}
	cmd := exec.CommandContext(ctx, program, append(options, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, stderr.Bytes())
	}
	return string(out), nil
}

// update downloads the package lists of the release and its backports from the host's mirror.
func (s Store) update(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "apt-get", "-q", "update", "--print-uris") // no network access
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("find the configured Debian mirror: %w", err)
	}
	sources := sources(string(out))
	if sources == "" {
		return errors.New("apt has no Debian 12 (bookworm) source, which is needed to download the VM's kernel")
	}
	if err := os.MkdirAll(filepath.Join(s.Dir, "apt"), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.Dir, "apt/sources.list"), []byte(sources), 0o644); err != nil {
		return err
	}
	fmt.Fprintln(s.Progress, "vm: updating Debian package lists")
	_, err = s.apt(ctx, "apt-get", "update")
	return err
}

// sources derives a sources.list from the output of apt-get update --print-uris, whose lines hold a
// quoted URL, a file name and a size.
func sources(uris string) string {
	const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
	for line := range strings.Lines(uris) {
		mirror, rest, ok := strings.Cut(strings.TrimPrefix(line, "'"), "/dists/"+release+"/InRelease'")
		if ok && !strings.ContainsAny(mirror, " '") && strings.HasPrefix(rest, " ") {
			return fmt.Sprintf("deb [signed-by=%[1]s] %[2]s %[3]s main\ndeb [signed-by=%[1]s] %[2]s %[3]s-backports main\n", keyring, mirror, release)
		}
	}
	return ""
}

// Install installs the missing host dependencies. It needs root.
func (s Store) Install(ctx context.Context) error {
	var missing []string
	if CheckQEMU(ctx) != nil {
		missing = append(missing, "qemu-system-x86")
	}
	if checkEmulator(ctx, qemuARM64) != nil {
		missing = append(missing, "qemu-system-arm")
	}
	if checkStatic(busybox) != nil {
		missing = append(missing, "busybox-static")
	}
	if _, err := exec.LookPath(mke2fs()); err != nil {
		missing = append(missing, "e2fsprogs")
	}
	if len(missing) == 0 {
		return nil
	}
	if err := s.update(ctx); err != nil {
		return err
	}
	fmt.Fprintf(s.Progress, "vm: installing %s\n", strings.Join(missing, ", "))
	_, err := s.apt(ctx, "apt-get", append([]string{"install", "-y", "--no-install-recommends", "-t", release + "-backports"}, missing...)...)
	return err
}

// CheckQEMU returns an error unless a suitable QEMU is installed.
func CheckQEMU(ctx context.Context) error { return checkEmulator(ctx, Qemu) }

func checkEmulator(ctx context.Context, qemu string) error {
	out, err := exec.CommandContext(ctx, qemu, "--version").Output()
	if err != nil {
		return &MissingError{qemu}
	}
	var major int
	if _, err := fmt.Sscanf(string(out), "QEMU emulator version %d", &major); err != nil {
		return fmt.Errorf("read the version of %s: %w", qemu, err)
	}
	if major < 8 {
		return &MissingError{fmt.Sprintf("%s 8 or later (found version %d)", qemu, major)}
	}
	return nil
}

// unpacked returns the directory of an unpacked kernel package, downloading it on first use.
func (s Store) unpacked(ctx context.Context, k Kernel) (string, error) {
	return s.unpackOnce(ctx, "linux-"+string(k), func() (string, error) { return s.find(ctx, k) }, writeELF)
}

// unpackOnce returns the cache directory dir. On first use it fills it from the package that
// resolve names, and then calls finish on it.
func (s Store) unpackOnce(ctx context.Context, dir string, resolve func() (string, error), finish func(dir string) error) (string, error) {
	done := filepath.Join(s.Dir, dir)
	if _, err := os.Stat(done); err == nil {
		return done, nil
	}
	unlock, err := s.lock(ctx, "packages") // they share apt's lists
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(done); err == nil { // another process unpacked it while we waited
		return done, nil
	}
	file, err := s.fetch(ctx, resolve)
	if err != nil {
		return "", err
	}
	defer os.Remove(file)
	tmp := done + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return "", err
	}
	if out, err := exec.CommandContext(ctx, "dpkg-deb", "-x", file, tmp).CombinedOutput(); err != nil {
		return "", fmt.Errorf("unpack %s: %w\n%s", file, err, out)
	}
	if err := finish(tmp); err != nil {
		return "", err
	}
	return done, os.Rename(tmp, done)
}

// fetch downloads the package that resolve names.
func (s Store) fetch(ctx context.Context, resolve func() (string, error)) (file string, err error) {
	name, err := resolve()
	if err != nil {
		return "", err
	}
	fmt.Fprintf(s.Progress, "vm: fetching %s (once)\n", name)
	if _, err := s.apt(ctx, "apt-get", "download", name); err != nil {
		// The lists may be missing, or name versions that the mirror has dropped.
		if err := s.update(ctx); err != nil {
			return "", err
		}
		if name, err = resolve(); err != nil {
			return "", err
		}
		if _, err := s.apt(ctx, "apt-get", "download", name); err != nil {
			return "", err
		}
	}
	packages, err := filepath.Glob(filepath.Join(s.Dir, "apt", name+"_*.deb"))
	if err != nil {
		return "", err
	}
	if len(packages) != 1 {
		return "", fmt.Errorf("download %s: got %d files, want 1", name, len(packages))
	}
	return packages[0], nil
}

// find returns the name of the newest package of a kernel.
func (s Store) find(ctx context.Context, k Kernel) (string, error) {
	flavour := "amd64"
	if s.ARM64 {
		flavour = "arm64-16k" // as on a Raspberry Pi 5; amd64 covers pages of 4 KiB
	}
	pattern := regexp.MustCompile(`^linux-image-` + regexp.QuoteMeta(string(k)) + `[.][0-9]+(-[0-9]+|[+]deb12)-` + flavour + `-unsigned$`)
	names := func() (all []string) {
		out, err := s.apt(ctx, "apt-cache", "pkgnames", "linux-image-"+string(k)+".")
		if err != nil {
			return nil
		}
		for name := range strings.FieldsSeq(out) {
			if pattern.MatchString(name) {
				all = append(all, name)
			}
		}
		return all
	}
	all := names()
	if len(all) == 0 {
		if err := s.update(ctx); err != nil {
			return "", err
		}
		all = names()
	}
	if len(all) == 0 {
		return "", fmt.Errorf("apt has no package of Linux %s", k)
	}
	return slices.MaxFunc(all, func(a, b string) int { return slices.Compare(numbers(a), numbers(b)) }), nil
}

// numbers returns the integers in a name, for comparing versions.
func numbers(name string) (all []int) {
	for _, text := range regexp.MustCompile(`[0-9]+`).FindAllString(name, -1) {
		n := 0
		for _, digit := range text {
			n = 10*n + int(digit-'0')
		}
		all = append(all, n)
	}
	return all
}

// lock serializes work on the named cache entry across processes.
func (s Store) lock(ctx context.Context, name string) (unlock func(), err error) {
	return build.Lock(ctx, s.Dir, name, func() {
		fmt.Fprintf(s.Progress, "vm: waiting for another process to finish %s\n", name)
	})
}
