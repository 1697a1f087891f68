// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bufio"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const busybox = "/bin/busybox"

// baseImage is the cached part of the initramfs.
type baseImage struct {
	path    string
	modules []string // paths in the image, in load order
}

// base returns the kernel and the base image, building them if they are not cached.
func (s Store) base(ctx context.Context, k Kernel, names []string) (kernel string, base baseImage, err error) {
	dir, err := s.unpacked(ctx, k)
	if err != nil {
		return "", base, err
	}
	kernel = filepath.Join(dir, elfName)
	version, err := os.ReadDir(filepath.Join(dir, "lib/modules"))
	if err != nil {
		return "", base, err
	}
	if err := checkStatic(busybox); err != nil {
		return "", base, err
	}
	shell, err := os.ReadFile(busybox)
	if err != nil {
		return "", base, err
	}
	guest, err := s.guest(ctx)
	if err != nil {
		return "", base, err
	}

	hash := sha256.New()
	for _, part := range [][]byte{shell, guest, fmt.Append(nil, version), []byte(strings.Join(names, " "))} {
		fmt.Fprintln(hash, len(part))
		hash.Write(part)
	}
	base.path = filepath.Join(s.Dir, "base-"+hex.EncodeToString(hash.Sum(nil)[:8])+".cpio")
	list := base.path + ".json"
	if text, err := os.ReadFile(list); err == nil {
		return kernel, base, json.Unmarshal(text, &base.modules)
	}

	unlock, err := s.lock(ctx, "base")
	if err != nil {
		return "", base, err
	}
	defer unlock()

	mods, err := modules(dir, names)
	if err != nil {
		return "", base, err
	}
	for _, m := range mods {
		base.modules = append(base.modules, "/modules/"+m.name+".ko")
	}
	if err := writeBase(ctx, base, mods, shell, guest); err != nil {
		return "", base, fmt.Errorf("make a base image: %w", err)
	}
	text, err := json.Marshal(base.modules)
	if err != nil {
		return "", base, err
	}
	return kernel, base, writeAtomic(list, text) // written last, because it marks the image as complete
}

// writeAtomic replaces a file by rename.
func writeAtomic(path string, data []byte) error {
	tmp := path + ".tmp"
	if err := os.WriteFile(tmp, data, 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// elfName is the file name of the kernel that QEMU boots.
const elfName = "vmlinux"

// writeELF creates elfName in the directory of an unpacked kernel package.
func writeELF(dir string) error {
	found, err := filepath.Glob(filepath.Join(dir, "boot/vmlinuz-*"))
	if err != nil {
		return err
	}
	if len(found) != 1 {
		return fmt.Errorf("found %[2]d kernels in %[1]s, want 1", dir, len(found))
	}
	data, err := os.ReadFile(found[0])
	if err != nil {
		return err
	}
	if unpacked := extractELF(data); unpacked != nil { // QEMU also boots a bzImage, two seconds slower
		data = unpacked
	}
	return os.WriteFile(filepath.Join(dir, elfName), data, 0o644)
}

// checkStatic returns an error unless program is statically linked.
func checkStatic(program string) error {
	file, err := elf.Open(program)
	if err != nil {
		return &MissingError{"a static " + program + " (busybox-static)"}
	}
	defer file.Close()
	if slices.ContainsFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return &MissingError{"a static " + program + " (busybox-static)"}
	}
	return nil
}

// guest builds the VM's init and returns the binary.
func (s Store) guest(ctx context.Context) ([]byte, error) {
	unlock, err := s.lock(ctx, "guest")
	if err != nil {
		return nil, err
	}
	defer unlock()
	out := filepath.Join(s.Dir, "guest")
	cmd := exec.CommandContext(ctx, "go", "build", "-mod=readonly", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", out,
		"github.com/weftnet/weft/test/lab/vm/guest")
	cmd.Dir = filepath.Join(s.Dir, "../../../test/lab")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOARCH="+s.arch())
	if text, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the VM's init: %w\n%s", err, text)
	}
	return os.ReadFile(out)
}

// Busybox is the path of the host's static busybox.
const Busybox = busybox

// Applets returns the commands that Busybox provides.
func Applets(ctx context.Context) ([]string, error) {
	list, err := exec.CommandContext(ctx, busybox, "--list").Output()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(strings.Fields(string(list)), func(name string) bool { return name == "busybox" }), nil
}

func writeBase(ctx context.Context, base baseImage, mods []module, shell, guest []byte) error {
	applets, err := Applets(ctx)
	if err != nil {
		return err
	}
	file, err := os.Create(base.path + ".tmp")
	if err != nil {
		return err
	}
	defer file.Close()
	w := bufio.NewWriter(file)
	a := newArchive(w)
	a.file("/init", 0o755, guest)
	a.file("/bin/busybox", 0o755, shell)
	for _, name := range applets {
		a.link("/bin/"+name, "busybox")
	}
	for _, dir := range []string{"/proc", "/sys", "/dev", "/tmp", "/etc", "/run", "/root", "/sbin", "/usr/bin"} {
		a.dir(dir)
	}
	a.file("/etc/passwd", 0o644, []byte("root:x:0:0:root:/root:/bin/sh\n"))
	a.file("/etc/group", 0o644, []byte("root:x:0:\n"))
	for i, m := range mods {
		a.file(base.modules[i], 0o644, m.data)
	}
	if err := errors.Join(a.close(), w.Flush(), file.Close()); err != nil {
		return err
	}
	return os.Rename(base.path+".tmp", base.path)
}

// Program returns a host binary and its shared libraries in the format of Options.Files. The binary
// goes to /usr/bin, which precedes the busybox applets in PATH.
func Program(ctx context.Context, name string) (map[string]string, error) {
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + name) // often missing from an ordinary user's PATH
	}
	if err != nil {
		return nil, fmt.Errorf("find %s to copy into the VM: %w", name, err)
	}
	files, err := Libraries(ctx, path)
	if err != nil {
		return nil, err
	}
	files["/usr/bin/"+name] = path
	return files, nil
}

// Libraries returns the shared libraries of a host binary in the format of Options.Files.
func Libraries(ctx context.Context, path string) (map[string]string, error) {
	files := map[string]string{}
	if checkStatic(path) == nil {
		return files, nil
	}
	out, err := exec.CommandContext(ctx, "ldd", path).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the libraries of %s: %w\n%s", path, err, out)
	}
	for field := range strings.FieldsSeq(string(out)) {
		if filepath.IsAbs(field) {
			files[field] = field
		}
	}
	return files, nil
}

// MakeDisk creates an empty, sparse ext4 image of size MiB.
func MakeDisk(ctx context.Context, path string, size int) error {
	return makeDisk(ctx, path, size)
}

// MakeRoot is like MakeDisk, but fills the image from dir.
func MakeRoot(ctx context.Context, path, dir string, size int) error {
	return makeDisk(ctx, path, size, "-E", "root_owner=0:0", "-d", dir)
}

func makeDisk(ctx context.Context, path string, size int, options ...string) error {
	args := slices.Concat([]string{"-q", "-t", "ext4"}, options, []string{path, fmt.Sprintf("%dM", size)})
	out, err := exec.CommandContext(ctx, mke2fs(), args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("make disk %s: %w\n%s", path, err, out)
	}
	return nil
}

func mke2fs() string {
	if path, err := exec.LookPath("mke2fs"); err == nil {
		return path
	}
	return "/sbin/mke2fs" // often missing from an ordinary user's PATH
}
