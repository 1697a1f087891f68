// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/weftnet/weft/test/lab/debian"
	"github.com/weftnet/weft/test/lab/vm"
)

// DebianRoot is the directory of a BareMachine in which MountDebian puts Debian's files.
const DebianRoot = "/debian"

// debianPackages lists a server with both network managers, and the tools that play the rest of its LAN.
func debianPackages() []string {
	return []string{
		"base-files", "bash", "coreutils", "dash", "grep", "libc-bin", "procps", "util-linux", "iproute2",
		"systemd", "udev", "dbus", "netplan.io", "network-manager",
		"dnsmasq-base", "socat", "tcpdump",
	}
}

// configureDebian does what the packages' scripts would. netplan compiles its Python modules at its first start, which
// is slow on an emulated CPU, and needs a /dev/null to find its library.
const configureDebian = `
rmdir /var/run
ln -s /run /var/run
/bin/systemd-sysusers
/sbin/ldconfig
: >/dev/null
/usr/sbin/netplan --help`

// unpackDebian returns a root directory with Debian's systemd, netplan and NetworkManager. Their daemons change
// kernel-wide settings, so they may run only in a VM.
func (cp *ControlPlane) unpackDebian(ctx context.Context) (string, error) {
	configure := func(root string) error {
		out, err := exec.CommandContext(ctx, "chroot", root, "/bin/sh", "-ec", configureDebian).CombinedOutput()
		if err != nil {
			return fmt.Errorf("configure Debian's packages: %w\n%s", err, out)
		}
		return nil
	}
	return debian.Root(ctx, filepath.Join(cp.builder.Cache(), "systemd"), debianPackages(), configure, cp.options.Progress)
}

// MountDebian mounts Debian's systemd, netplan and NetworkManager at DebianRoot. The VM needs the module loop.
func (m *BareMachine) MountDebian(ctx context.Context) error {
	cp := m.vm.cp
	root, err := cp.unpackDebian(ctx)
	if err != nil {
		return err
	}
	const disk = "debian.disk"
	if err := vm.MakeRoot(ctx, cp.workspace.path(disk), root, 768); err != nil {
		return err
	}
	_, err = m.Script(ctx, fmt.Sprintf(`mkdir %[1]s; mount -t ext4 -o loop,ro %[2]s %[1]s
		mount -o bind /dev %[1]s/dev; mount -o bind /tmp %[1]s/tmp`, DebianRoot, path.Join(share, disk)))
	return err
}

// System is an installation of Debian whose systemd and udev manage the network namespace of a nested node.
// Its files survive PowerOff.
type System struct {
	node *NestedNode
	root string
	pid  string // of systemd, in the VM
}

// installSystem prints the root of a new system. The VM's other devices are not the system's, so udev only
// looks for links.
const installSystem = `
dir=$(mktemp -d /run/system.XXXXXX)
mkdir $dir/changes $dir/work $dir/root
mount -t overlay -o lowerdir=` + DebianRoot + `,upperdir=$dir/changes,workdir=$dir/work overlay $dir/root
cd $dir/root
echo 0123456789abcdef0123456789abcdef >etc/machine-id
cd etc/systemd/system
for unit in getty.target systemd-logind.service timers.target; do ln -s /dev/null $unit; done
mkdir systemd-udev-trigger.service.d
printf '[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=net\n' >systemd-udev-trigger.service.d/links.conf
echo $dir/root`

// Install creates a system for the node, and runs a script in its root directory. MountDebian must have been called.
func (n *NestedNode) Install(ctx context.Context, setup string) (*System, error) {
	root, err := n.m.Script(ctx, installSystem)
	if err != nil {
		return nil, err
	}
	_, err = n.m.vm.Exec(ctx, "chroot", root, "/bin/bash", "-ec", setup)
	return &System{node: n, root: root}, err
}

// InstallDebian creates a system that manages the links of a VM node, as NestedNode.Install does.
func (n *Node) InstallDebian(ctx context.Context, setup string) (*System, error) {
	m := &BareMachine{vm: n}
	if err := m.MountDebian(ctx); err != nil {
		return nil, err
	}
	whole := NestedNode{PID: "1", m: m}
	return whole.Install(ctx, setup)
}

// bootSystem starts systemd as the first process of new namespaces, and prints its ID. Its arguments are the root
// and a process in the node's network namespace. udev and both managers need a writable /sys.
const bootSystem = `
cd %s
rm -f ../pid
echo $$ >$(mktemp -d /sys/fs/cgroup/system.XXXXXX)/cgroup.procs
nsenter -n -t %s unshare -m -p -u -i -f sh -ec '
	read pid rest </proc/self/stat
	echo $pid >../pid
	mount -t proc proc proc
	mount -t sysfs sysfs sys
	mount -t tmpfs -o mode=755 tmpfs dev
	cp -a /dev/null /dev/zero /dev/random /dev/urandom dev
	mkdir -p mnt
	pivot_root . mnt
	exec /usr/bin/env container=lab /bin/sh -ec "umount -l /mnt; exec unshare --cgroup /lib/systemd/systemd"
' >../log 2>&1 &
until test -s ../pid; do kill -0 $!; sleep 1; done
cat ../pid`

// Boot starts the system, and waits until its units have started.
func (s *System) Boot(ctx context.Context) (err error) {
	if s.pid, err = s.node.m.Script(ctx, fmt.Sprintf(bootSystem, s.root, s.node.PID)); err != nil {
		return err
	}
	if _, err := s.node.m.Script(ctx, fmt.Sprintf(
		"until test -S /proc/%[1]s/root/run/systemd/private; do kill -0 %[1]s || { cat %s/../log >&2; exit 1; }; sleep 1; done", s.pid, s.root)); err != nil {
		return err
	}
	_, err = s.Script(ctx, "systemctl start multi-user.target")
	return err
}

// Script runs a script with the system's bash until its first failure, and returns its trimmed stdout.
func (s *System) Script(ctx context.Context, script string) (string, error) {
	out, err := s.node.m.vm.Exec(ctx, "/bin/nsenter", "-m", "-n", "-p", "-u", "-t", s.pid, "/bin/bash", "-ec", script)
	return strings.TrimSpace(out), err
}

// PowerOff kills the system's processes. The links that they have created stay.
func (s *System) PowerOff(ctx context.Context) error {
	_, err := s.node.m.Script(ctx, fmt.Sprintf("kill -9 %[1]s; while test -e /proc/%[1]s; do sleep 1; done", s.pid))
	return err
}
