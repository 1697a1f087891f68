// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package guest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/test/lab/box"
)

// Pod imitates a virt-launcher pod as seen from the node: processes in the pod's cgroup, with
// libvirt's socket under their root.
type Pod struct {
	UID string

	box    *box.Box
	log    *os.File
	cgroup string
	n      int // number of libvirtd starts
}

// layout mounts the pod's root with an in-memory overlay, and adds KubeVirt's qemu user.
const layout = `set -e
mount --make-rprivate /
mount -t tmpfs tmpfs /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay -o lowerdir="$1",upperdir=/mnt/upper,workdir=/mnt/work overlay /mnt/root
cd /mnt/root
mount -t proc proc proc
mount --rbind /dev dev
mount -t sysfs sysfs sys
mount -t tmpfs tmpfs run
mkdir -p run/libvirt run/weft run/home/.config/libvirt
cp "$2/kernel" "$2/initrd" weft/
echo qemu:x:107:107::/run/home:/bin/false >>etc/passwd
grep -v root etc/libvirt/qemu.conf >run/home/.config/libvirt/qemu.conf
chown -R 107:107 run weft tmp
`

// asQEMU returns a command line that runs args in the pod as uid 107. XDG_RUNTIME_DIR puts the
// session's socket in /run/libvirt, where KubeVirt has it.
func asQEMU(args ...string) []string {
	return append([]string{
		"/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/run/home", "XDG_RUNTIME_DIR=/run", "LIBVIRT_AUTOSTART=0",
		"/usr/sbin/chroot", "--userspec=107:107", "/mnt/root",
	}, args...)
}

// StartPod starts a pod that runs libvirt. boot is the directory that Boot filled.
func StartPod(ctx context.Context, root, boot, uid string, log *os.File) (_ *Pod, err error) {
	cgroup, err := makeCgroup(uid)
	if err != nil {
		return nil, err
	}
	b, err := box.New("launcher", log)
	if err != nil {
		return nil, errors.Join(err, os.Remove(cgroup))
	}
	p := &Pod{UID: uid, box: b, log: log, cgroup: cgroup}
	defer func() { //nolint:contextcheck // cleanup must run even after ctx ends
		if err != nil {
			err = errors.Join(err, p.Close())
		}
	}()
	if err := b.Run(ctx, box.Process{
		Name: "layout",
		Args: []string{"/bin/sh", "-c", layout, "layout", root, boot},
		Env:  os.Environ(),
		Log:  log.Name(),
	}); err != nil {
		return nil, err
	}
	return p, p.StartLibvirt(ctx)
}

// makeCgroup creates a container cgroup with the kubelet's naming.
func makeCgroup(uid string) (string, error) {
	top := "/sys/fs/cgroup"
	if _, err := os.Stat(top + "/pids"); err == nil { // cgroup v1
		top += "/pids"
	}
	dir := filepath.Join(top, "kubepods", "burstable", "pod"+uid, "compute")
	return dir, os.MkdirAll(dir, 0o755)
}

// StartLibvirt starts libvirtd and waits until it responds.
func (p *Pod) StartLibvirt(ctx context.Context) error {
	p.n++
	const start = `echo 0 > "$1/cgroup.procs"; shift; exec "$@"`
	run, err := p.box.Start(box.Process{
		Name: fmt.Sprint("libvirtd", p.n),
		Env:  os.Environ(),
		Log:  p.log.Name(),
		Args: append([]string{"/bin/sh", "-c", start, "start", p.cgroup}, asQEMU("/usr/sbin/libvirtd")...),
	})
	if err != nil {
		return err
	}
	return poll(ctx, "libvirt's socket", func() error {
		select {
		case <-run.Done():
			return fmt.Errorf("libvirtd ended: %s", run.Status())
		default:
		}
		_, err := p.Virsh(ctx, "version")
		return err
	})
}

// AddTap creates a tap for the qemu user on a bridge of its own, as virt-handler does. The bridge gets
// the addresses, and plays the guest's neighbour.
func (p *Pod) AddTap(ctx context.Context, name string, addresses ...string) error {
	// The pod gets its own node of the tun device, because the host's may be for root only.
	const script = `set -e
mount -t tmpfs tmpfs /mnt/root/dev/net
mknod -m 666 /mnt/root/dev/net/tun c 10 200
ip() { /usr/sbin/chroot /mnt/root /bin/ip "$@"; }
tap=$1; shift
ip link add "k6t-$tap" up type bridge
ip tuntap add "$tap" mode tap user 107
ip link set "$tap" master "k6t-$tap" up
for address; do ip address add "$address" dev "k6t-$tap"; done`
	return p.box.Run(ctx, box.Process{
		Name: name,
		Args: append([]string{"/bin/sh", "-c", script, "tap", name}, addresses...),
		Env:  os.Environ(),
		Log:  p.log.Name(),
	})
}

// KillLibvirt kills libvirtd. Its VMs keep running.
func (p *Pod) KillLibvirt(ctx context.Context) error {
	return p.box.End(ctx, fmt.Sprint("libvirtd", p.n), syscall.SIGKILL)
}

// Path translates a path in the pod to one on the host.
func (p *Pod) Path(path string) string {
	return filepath.Join("/proc", fmt.Sprint(p.box.PID()), "root/mnt/root", path)
}

// Virsh runs libvirt's client in the pod.
func (p *Pod) Virsh(ctx context.Context, args ...string) (string, error) {
	line := append(asQEMU("/usr/bin/virsh", "-q", "-c", "qemu:///session"), args...)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := p.box.StartInside(cmd); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("virsh %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(out.String()))
	}
	return out.String(), nil
}

// Close ends the pod.
func (p *Pod) Close() error {
	err := p.box.Close()
	// The kernel removes dead processes from a cgroup asynchronously.
	for _, dir := range []string{p.cgroup, filepath.Dir(p.cgroup)} {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err = errors.Join(err, poll(ctx, "empty cgroup "+dir, func() error {
			if err := os.Remove(dir); !errors.Is(err, unix.ENOENT) {
				return err
			}
			return nil
		}))
		cancel()
	}
	return err
}

// poll retries until try succeeds or ctx ends. Unlike package eventually, it returns an error.
func poll(ctx context.Context, what string, try func() error) error {
	const pause = 100 * time.Millisecond
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w; last: %w", what, ctx.Err(), err)
		case <-time.After(pause):
		}
	}
}
