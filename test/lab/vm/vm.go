// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weftnet/weft/test/lab/vm/bootconfig"
)

// Options configures a VM and the commands it runs.
type Options struct {
	Kernel  Kernel   // default: Current
	Modules []string // dependencies are added; default: DefaultModules
	PFs     int      // number of NICs, connected to each other; default: 1
	VFs     int      // VFs to create on each NIC at boot; at most 7
	IOMMU   bool
	Memory  int // in MiB; default: 1024
	CPUs    int // default: 2

	Files    map[string]string // path in the VM to host file or directory
	Share    string            // host directory to mount at /share
	Disk     string            // image from MakeDisk to mount at /disk
	Commands [][]string        // run in sequence in /test
	Env      []string

	// The next five fields are for Store.Served.
	Socket  string   // Unix socket that QEMU connects to the VM's init
	Taps    []string // tap device for each SR-IOV NIC, instead of connecting them to each other
	Link    string   // tap device for an additional virtio NIC
	Number  int      // part of each MAC address; must differ between the VMs of a network, and be below 256
	Systemd bool     // see bootconfig.Config

	Timeout time.Duration // default: 2 minutes
	Stdin   io.Reader     // for interactive use
	Stdout  io.Writer     // console and command output
}

// DefaultModules returns the modules for common link types, nftables, Options.Disk and Options.Share. ext4 has
// an undeclared dependency on crc32c_generic, and soft-RoCE (rdma_rxe) on crc32_generic.
func DefaultModules() []string {
	return []string{
		"igb", "igbvf", "dummy", "8021q", "macvlan", "ipvlan", "bridge", "veth", "vrf", "bonding", "tun", "vxlan",
		"vfio_pci", "virtio_pci", "virtio_net", "virtio_blk", "crc32c_generic", "ext4", "9pnet_virtio", "9p",
		"crc32_generic", "rdma_rxe", "nf_tables", "nft_ct", "nf_conntrack_bridge", "nft_meta_bridge", "vfio_iommu_type1",
	}
}

// Result holds the exit statuses of the commands.
type Result struct {
	Status   int   // first non-zero status, or 0
	Statuses []int // one for each command that finished
}

// Failures of the VM itself, as opposed to its commands.
var (
	// ErrTimeout means that Options.Timeout expired, or that the boot hung.
	ErrTimeout = errors.New("VM timed out")
	// ErrDied means that the kernel or init crashed.
	ErrDied = errors.New("VM stopped without reporting an exit status")
)

// Run boots a VM, runs the commands and waits for it to stop. A failed command is reported in the
// Result, not as an error. A VM that hangs or aborts before its first command is booted once more.
func (s Store) Run(ctx context.Context, o Options) (Result, error) {
	if len(o.Commands) == 0 {
		return Result{}, errors.New("no commands to run in the VM")
	}
	if err := CheckQEMU(ctx); err != nil {
		return Result{}, err
	}
	o = o.defaults()
	kernel, base, err := s.base(ctx, o.Kernel, o.Modules)
	if err != nil {
		return Result{}, err
	}
	dir, err := os.MkdirTemp("", "weft-vm")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	initrd := filepath.Join(dir, "initrd")
	if err := o.initrd(initrd, base); err != nil {
		return Result{}, fmt.Errorf("build initramfs: %w", err)
	}
	return o.bootAtMostTwice(ctx, o.arguments(amd64Board(), kernel, initrd), bootTimeout)
}

// bootTimeout limits the time until a VM starts its first command.
const bootTimeout = 5 * time.Minute

// bootAtMostTwice repeats only a boot in which no command has started. It repeats none for a terminal, whose input
// the first QEMU may have read.
func (o Options) bootAtMostTwice(ctx context.Context, args []string, bootLimit time.Duration) (Result, error) {
	first := &console{out: o.Stdout, raw: o.Stdin != nil}
	r, err := o.boot(ctx, args, first, bootLimit)
	stopped := errors.Is(err, ErrTimeout) || errors.Is(err, ErrDied)
	if !stopped || first.booted.Load() || o.Stdin != nil {
		return r, err
	}

	fmt.Fprintf(o.Stdout, "vm: the VM hung or aborted before its first command, so it is booted once more: %v\n", err)
	return o.boot(ctx, args, &console{out: o.Stdout}, bootLimit)
}

func (o Options) defaults() Options {
	const memory, limit = 1024, 2 * time.Minute
	if o.Kernel == "" {
		o.Kernel = Current
	}
	if o.Modules == nil {
		o.Modules = DefaultModules()
	}
	if o.PFs == 0 {
		o.PFs = 1
	}
	if o.CPUs == 0 {
		o.CPUs = 2
	}
	if o.Memory == 0 {
		o.Memory = memory
	}
	if o.Timeout == 0 {
		o.Timeout = limit
	}
	if o.Stdout == nil {
		o.Stdout = io.Discard
	}
	return o
}

// Served writes an initramfs to dir and returns the QEMU command line for a VM that uses o.Disk
// as its root and is controlled through box.Connect. QEMU waits for a connection on o.Socket before
// booting.
func (s Store) Served(ctx context.Context, o Options, dir string) ([]string, error) {
	b := amd64Board()
	if s.ARM64 {
		b = arm64Board()
	}
	if err := checkEmulator(ctx, b.qemu); err != nil {
		return nil, err
	}
	o = o.defaults()
	kernel, base, err := s.base(ctx, o.Kernel, o.Modules)
	if err != nil {
		return nil, err
	}
	initrd := filepath.Join(dir, "initrd")
	if err := o.initrd(initrd, base); err != nil {
		return nil, fmt.Errorf("build initramfs: %w", err)
	}
	qemu, err := exec.LookPath(b.qemu)
	if err != nil {
		return nil, err
	}
	return append([]string{qemu}, o.arguments(b, kernel, initrd)...), nil
}

// initrd writes the base image followed by the caller's files and the boot config.
func (o Options) initrd(path string, base baseImage) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	in, err := os.Open(base.path)
	if err != nil {
		return err
	}
	defer in.Close()
	if _, err := io.Copy(file, in); err != nil {
		return err
	}

	w := bufio.NewWriter(file)
	a := newArchive(w)
	a.dir("/test")
	for _, to := range slices.Sorted(maps.Keys(o.Files)) {
		a.copy(to, o.Files[to])
	}

	text, err := json.Marshal(bootconfig.Config{
		Modules:  base.modules,
		VFs:      o.VFs,
		Share:    o.Share != "",
		Disk:     o.Disk != "",
		Commands: o.Commands,
		Serve:    o.Socket != "",
		Systemd:  o.Systemd,
		Env:      append([]string{"WEFT_VM=1", "WEFT_VM_KERNEL=" + string(o.Kernel)}, o.Env...),
	})
	if err != nil {
		return err
	}
	a.file(bootconfig.Path, 0o644, text)
	return errors.Join(a.close(), w.Flush(), file.Close())
}

// board is the emulated computer, without its NICs and disks.
type board struct {
	qemu string
	args []string
	boot string // kernel arguments
}

// amd64Board needs pci-hole64-size=0: in QEMU 10, VF registers mapped above 4 GiB do not work.
func amd64Board() board {
	return board{
		qemu: Qemu,
		args: []string{
			"-M", "q35,sata=off,smbus=off,usb=off,hpet=off,vmport=off,i8042=off",
			"-cpu", "qemu64,+rdrand,+ssse3,+sse4.1,+sse4.2,+popcnt", // DPDK needs SSE4.2
			"-global", "q35-pcihost.pci-hole64-size=0",
			"-device", "isa-debug-exit,iobase=0xf4,iosize=4",
		},
		boot: "console=ttyS0 no_timer_check tsc=reliable mce=off",
	}
}

// arm64Board needs highmem=off for the same reason.
func arm64Board() board {
	return board{qemu: qemuARM64, args: []string{"-M", "virt,highmem=off", "-cpu", "cortex-a76"}, boot: "console=ttyAMA0"}
}

// arguments returns QEMU's arguments. Unused features are disabled to speed up the boot.
//
// tb-size must exceed the roughly 500 MB of translated code that a node produces, because QEMU discards all of
// it when the buffer fills.
//
// The kernel boots on one CPU, and init starts the others after it has set up the PCI devices. Before QEMU 10.0.4,
// a CPU can use a freed memory map while another CPU changes that map, as each step of a PCI scan does.
func (o Options) arguments(b board, kernel, initrd string) []string {
	args := slices.Concat(b.args, []string{
		"-accel", "tcg,thread=multi,tb-size=1024", "-smp", fmt.Sprint(o.CPUs), "-m", fmt.Sprint(o.Memory),
		"-nodefaults", "-no-reboot", "-display", "none",
		"-chardev", "stdio,id=console,signal=off", "-serial", "chardev:console", // pass Ctrl-C to the guest
		"-kernel", kernel, "-initrd", initrd,
	})
	boot := b.boot + " maxcpus=1 quiet loglevel=2 mitigations=off nokaslr cryptomgr.notests" +
		" random.trust_cpu=on audit=0 nowatchdog pci=noaer panic=-1" +
		" initcall_blacklist=jent_mod_init,load_system_certificate_list,bpf_tcp_ca_kfunc_init,init_encrypted"
	if o.Systemd {
		boot += " norandmaps" // QEMU would translate a shared library again for each of the many short processes
	}
	if o.IOMMU {
		args = append(args, "-device", "intel-iommu")
		boot += " intel_iommu=on"
	}

	for i := range o.PFs {
		// By default all NICs share a hub.
		backend := fmt.Sprintf("hubport,id=pf%d,hubid=0", i)
		if i < len(o.Taps) {
			backend = fmt.Sprintf("tap,id=pf%d,ifname=%s,script=no,downscript=no", i, o.Taps[i])
		}
		args = append(args, "-netdev", backend,
			// The VFs occupy PCI slots starting 16 after the PF's.
			"-device", fmt.Sprintf("igb,mac=%s,netdev=pf%d,romfile=,addr=%#x", o.mac(i+1), i, 4*(i+1)))
	}

	if o.Link != "" {
		args = append(args, "-netdev", "tap,id=link,ifname="+o.Link+",script=no,downscript=no",
			"-device", "virtio-net-pci,mac="+o.mac(0)+",netdev=link,romfile=")
	}
	if o.Socket != "" {
		args = append(args, "-chardev", "socket,id=owner,server=on,wait=on,path="+quote(o.Socket),
			"-device", "virtio-serial-pci", "-device", "virtserialport,chardev=owner,name="+bootconfig.Port)
	}
	if o.Share != "" {
		args = append(args, "-virtfs", "local,path="+quote(o.Share)+",mount_tag=share,security_model=none")
	}
	if o.Disk != "" {
		args = append(args, "-drive", "file="+quote(o.Disk)+",format=raw,if=virtio,cache=unsafe")
	}
	return append(args, "-append", boot)
}

// mac returns the MAC address of a NIC: 0 is the virtio NIC, and the SR-IOV NICs start at 1. QEMU's default
// is the same in every VM.
func (o Options) mac(nic int) string { return fmt.Sprintf("02:00:%02x:00:%02x:00", o.Number, nic) }

// quote escapes commas for use in a QEMU option.
func quote(path string) string { return strings.ReplaceAll(path, ",", ",,") }

// boot runs QEMU until the VM stops. It kills QEMU after o.Timeout, or after bootLimit if no command has started.
func (o Options) boot(ctx context.Context, args []string, console *console, bootLimit time.Duration) (Result, error) {
	started := time.Now()
	limited, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	watchdog := time.AfterFunc(bootLimit, func() {
		if !console.booted.Load() {
			cancel()
		}
	})
	defer watchdog.Stop()

	cmd := exec.CommandContext(limited, Qemu, args...)
	cmd.Stdin = o.Stdin
	cmd.Stdout = console
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	// Kill QEMU when this process dies. Pdeathsig is tied to the starting thread, so lock it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	runtime.LockOSThread() //nolint:forbidigo // see above
	defer runtime.UnlockOSThread()
	err := cmd.Run()
	console.flush()

	r := Result{Statuses: console.statuses}
	code := cmd.ProcessState.ExitCode()
	switch {
	case ctx.Err() != nil:
		return r, ctx.Err()
	case limited.Err() != nil:
		return r, fmt.Errorf("%w after %s; last console output:\n%s", ErrTimeout, time.Since(started).Round(time.Second), console.last())
	case err == nil || code <= 0 || code%2 == 0: // isa-debug-exit reports status n as 2n+1
		return r, fmt.Errorf("%w (QEMU exit code %d); last console output:\n%s%s", ErrDied, code, console.last(), stderr.Bytes())
	case code == 1 && len(r.Statuses) < len(o.Commands):
		return r, fmt.Errorf("%w (QEMU exit code %d): %s", ErrDied, code, stderr.Bytes())
	}
	r.Status = code / 2
	if len(r.Statuses) < len(o.Commands) {
		return r, fmt.Errorf("%w: %d of %d commands ran; last console output:\n%s", ErrDied, len(r.Statuses), len(o.Commands), console.last())
	}
	return r, nil
}

// console forwards the VM's serial output, dropping carriage returns and extracting status lines.
type console struct {
	out      io.Writer
	raw      bool // forward unmodified, for a terminal
	line     []byte
	tail     []string
	statuses []int
	booted   atomic.Bool // init has announced the first command
}

func (c *console) Write(data []byte) (int, error) {
	if c.raw {
		_, _ = c.out.Write(data)
	}
	for _, b := range data {
		switch b {
		case '\r':
		case '\n':
			c.flush()
		default:
			c.line = append(c.line, b)
		}
	}
	return len(data), nil
}

const lastLines = 60

func (c *console) flush() {
	line := string(c.line)
	c.line = c.line[:0]
	if strings.Contains(line, bootconfig.BootedLine) { // a message of the kernel can share the line
		c.booted.Store(true)
		return
	}

	rest, status, ok := bootconfig.CutStatus(line)
	if ok {
		c.statuses = append(c.statuses, status)
		if rest == "" {
			return
		}
		line = rest // the command's output did not end with a newline
	}
	if line != "" {
		c.tail = append(c.tail, line)
		c.tail = c.tail[max(0, len(c.tail)-lastLines):]
	}
	if !c.raw {
		_, _ = fmt.Fprintln(c.out, line)
	}
}

func (c *console) last() string { return strings.Join(c.tail, "\n") + "\n" }
