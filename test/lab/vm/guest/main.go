// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command guest is the init process of the lab VM. It mounts the standard file systems, loads modules, creates VFs
// and starts the other CPUs. Then it runs the configured commands or serves box requests, and powers off. If it hands
// over to systemd instead, a unit starts it again to serve the requests.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/test/lab/vm/bootconfig"
)

func main() {
	if os.Args[0] == bootconfig.Server {
		fmt.Println("vm: control connection closed:", serve())
		return
	}

	// exec.Command searches this process's PATH.
	_ = os.Setenv("PATH", path)
	status := 1
	o, err := start()
	switch {
	case err != nil:
		fmt.Println("vm: boot failed:", err)
	case o.Systemd:
		fmt.Println("vm: start systemd:", execSystemd())
	case o.Serve:
		if err = serve(); err == nil {
			status = 0
		}
		fmt.Println("vm: control connection closed:", err)
	default:
		status = run(o)
	}
	powerOff(status)
}

var mounts = []struct{ kind, at, data string }{
	{"proc", "/proc", ""},
	{"sysfs", "/sys", ""},
	{"devtmpfs", "/dev", ""},
	{"devpts", "/dev/pts", ""},
	{"tmpfs", "/dev/shm", ""},
	{"tmpfs", "/run", "mode=755"},
	{"tmpfs", "/tmp", ""},
	{"cgroup2", "/sys/fs/cgroup", ""},
	{"securityfs", "/sys/kernel/security", ""},
	{"bpf", "/sys/fs/bpf", ""},
}

func start() (bootconfig.Config, error) {
	for _, m := range mounts {
		if err := os.MkdirAll(m.at, 0o755); err != nil && !strings.HasPrefix(m.at, "/sys/") {
			return bootconfig.Config{}, err
		}
		if err := unix.Mount(m.kind, m.at, m.kind, 0, m.data); err != nil {
			return bootconfig.Config{}, fmt.Errorf("mount %s: %w", m.at, err)
		}
	}
	if err := errors.Join(os.MkdirAll("/run/netns", 0o755), os.MkdirAll("/var", 0o755), os.Symlink("../run", "/var/run"),
		unix.Mount("", "/", "", unix.MS_SHARED|unix.MS_REC, "")); err != nil {
		return bootconfig.Config{}, err
	}
	o, err := bootconfig.Read(bootconfig.Path)
	if err != nil {
		return o, err
	}
	for _, path := range o.Modules {
		if err := load(path); err != nil {
			return o, err
		}
	}
	if err := up("lo"); err != nil {
		return o, err
	}
	if err := mountVolumes(o); err != nil {
		return o, err
	}
	if err := makeVFs(o.VFs); err != nil {
		return o, err
	}
	return o, startCPUs()
}

// mountVolumes mounts the shared directory and the disk.
func mountVolumes(o bootconfig.Config) error {
	if o.Share {
		if err := mount("share", "/share", "9p", "trans=virtio,version=9p2000.L,msize=262144"); err != nil {
			return err
		}
	}
	if o.Disk {
		if err := waitForDevice("/dev/vda"); err != nil {
			return err
		}
		if err := mount("/dev/vda", "/disk", "ext4", ""); err != nil {
			return err
		}
	}
	if o.Serve {
		return switchRoot("/disk")
	}
	return nil
}

func mount(what, at, kind, data string) error {
	if err := os.MkdirAll(at, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(what, at, kind, 0, data); err != nil {
		return fmt.Errorf("mount %s at %s: %w", what, at, err)
	}
	return nil
}

// waitForDevice waits for a device node, since the kernel probes disks asynchronously.
func waitForDevice(path string) error {
	const limit, pause = 1000, 10 * time.Millisecond
	for range limit {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		time.Sleep(pause)
	}
	devices, err := os.ReadDir("/sys/block")
	return fmt.Errorf("timed out waiting for %s; block devices: %v, %w", path, devices, err)
}

func load(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.FinitModule(int(file.Fd()), "", 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("load module %s: %w", path, err)
	}
	return nil
}

func up(name string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	request, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request); err != nil {
		return fmt.Errorf("bring %s up: %w", name, err)
	}
	return nil
}

// makeVFs creates n VFs on each SR-IOV NIC.
func makeVFs(n int) error {
	nics, err := filepath.Glob("/sys/class/net/*/device/sriov_totalvfs")
	if err != nil || n == 0 {
		return err
	}
	for _, path := range nics {
		device := filepath.Dir(path)
		// A PF that is down does not answer its VFs' mailbox requests.
		if err := up(filepath.Base(filepath.Dir(device))); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(device, "sriov_numvfs"), []byte(strconv.Itoa(n)), 0); err != nil {
			return err
		}
	}
	return nil
}

// startCPUs starts the CPUs that the kernel's argument maxcpus=1 left offline.
func startCPUs() error {
	switches, err := filepath.Glob("/sys/devices/system/cpu/cpu[1-9]*/online")
	if err != nil {
		return err
	}
	for _, path := range switches {
		if err := os.WriteFile(path, []byte("1"), 0); err != nil {
			return fmt.Errorf("start a CPU: %w", err)
		}
	}
	return nil
}

// run runs all commands in sequence and returns the first non-zero status.
func run(o bootconfig.Config) (status int) {
	// The host boots the VM again if it stops without this line, so the line must arrive before any command runs.
	fmt.Println(bootconfig.BootedLine)
	drainConsole()

	for i, args := range o.Commands {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append([]string{"PATH=" + path, "HOME=/tmp", "TMPDIR=/tmp"}, o.Env...)
		cmd.Dir = "/test"
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		got := 127
		if err := cmd.Start(); err != nil {
			fmt.Println("vm:", err)
		} else {
			got = wait(cmd.Process.Pid)
		}
		fmt.Println(bootconfig.StatusLine(i, got))
		if status == 0 {
			status = got
		}
	}
	return status
}

// path prefers the caller's binaries to busybox applets.
const path = "/usr/bin:/bin:/sbin"

// wait waits for pid and reaps orphans meanwhile. Like a shell, it reports death by signal n as 128+n.
func wait(pid int) int {
	const signalled = 128
	for {
		var status unix.WaitStatus
		ended, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			fmt.Println("vm: wait for the command:", err)
			return 127
		case ended != pid:
		case status.Signaled():
			return signalled + int(status.Signal())
		default:
			return status.ExitStatus()
		}
	}
}

// drainConsole waits until the serial console has sent all output.
func drainConsole() { _ = unix.IoctlSetInt(int(os.Stdout.Fd()), unix.TCSBRK, 1) }

// powerOff stops QEMU by writing status to its debug exit port.
func powerOff(status int) {
	const port, maxStatus = 0xf4, 120
	if status < 0 || status > maxStatus {
		status = maxStatus
	}
	drainConsole()
	_ = unix.Unmount("/disk", 0)
	unix.Sync()
	if file, err := os.OpenFile("/dev/port", os.O_WRONLY, 0); err == nil {
		_, _ = file.WriteAt([]byte{byte(status)}, port)
	}
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	for {
		time.Sleep(time.Hour)
	}
}
