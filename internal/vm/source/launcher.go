// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ErrNoLauncher means that the pod has no visible libvirt socket. That is normal while it starts.
var ErrNoLauncher = errors.New("no libvirt socket found in the launcher pod")

// sockets lists the socket paths of virtqemud and of the monolithic libvirtd.
var sockets = []string{"run/libvirt/virtqemud-sock", "run/libvirt/libvirt-sock", "var/run/libvirt/virtqemud-sock", "var/run/libvirt/libvirt-sock"}

// Processes indexes the node's processes by pod. All watchers share one.
type Processes struct {
	proc string

	mu    sync.Mutex
	at    time.Time
	byPod map[string][]int
}

// NewProcesses returns an index of proc, the host's /proc.
func NewProcesses(proc string) *Processes { return &Processes{proc: proc} }

// scanTTL lets hundreds of watchers share one scan of /proc at startup.
const scanTTL = 2 * time.Second

// inPod returns the pod's PIDs in ascending order.
func (p *Processes) inPod(pod string) ([]int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.at) > scanTTL || p.byPod == nil {
		byPod, err := p.scan()
		if err != nil {
			return nil, err
		}
		p.at = time.Now()
		p.byPod = byPod
	}
	return slices.Clone(p.byPod[pod]), nil
}

func (p *Processes) scan() (map[string][]int, error) {
	entries, err := os.ReadDir(p.proc)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	byPod := map[string][]int{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if pod := p.podOf(pid); pod != "" {
			byPod[pod] = append(byPod[pod], pid)
		}
	}
	for _, pids := range byPod {
		slices.Sort(pids)
	}
	return byPod, nil
}

// maxCgroup bounds a read of /proc/PID/cgroup.
const maxCgroup = 64 << 10

// podOf returns the UID of the process's pod, or "".
func (p *Processes) podOf(pid int) string {
	file, err := os.Open(filepath.Join(p.proc, strconv.Itoa(pid), "cgroup"))
	if err != nil {
		return ""
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxCgroup))
	if err != nil {
		return ""
	}
	return podOf(string(data))
}

// Launcher finds the libvirt of a pod.
type Launcher struct {
	Processes *Processes
	Pod       string // UID
}

// Dial connects to libvirt in the pod.
//
// Processes are identified by the pod's cgroup, which only the runtime can assign. The pod controls
// the socket path, so symbolic links are resolved inside its root and the socket is opened by
// descriptor. The listener must also belong to the pod, because a volume could expose another pod's
// socket.
func (l Launcher) Dial(ctx context.Context) (net.Conn, error) {
	pids, err := l.Processes.inPod(l.Pod)
	if err != nil {
		return nil, err
	}
	err = ErrNoLauncher
	for _, pid := range pids {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		conn, dialErr := l.dial(ctx, pid)
		if dialErr == nil {
			return conn, nil
		}
		if !errors.Is(dialErr, fs.ErrNotExist) {
			err = fmt.Errorf("cannot open the libvirt socket below /proc/%d/root, the launcher pod's file system: %w", pid, dialErr)
		}
	}
	return nil, err
}

// OpenNetns opens the pod's network namespace. It skips processes in the caller's own, because CRI-O
// can run conmon in the pod's cgroup.
func (l Launcher) OpenNetns() (*os.File, error) {
	pids, err := l.Processes.inPod(l.Pod)
	if err != nil {
		return nil, err
	}
	own, err := os.Stat("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	for _, pid := range pids {
		file, err := os.Open(filepath.Join(l.Processes.proc, strconv.Itoa(pid), "ns/net"))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		// The PID may have been reused since the scan.
		if info, err := file.Stat(); err == nil && !os.SameFile(info, own) && l.Processes.podOf(pid) == l.Pod {
			return file, nil
		}
		_ = file.Close() // read-only
	}
	return nil, errors.New("no process found in the launcher pod's network namespace")
}

// podCgroup matches a pod's cgroup directory under the cgroupfs and systemd drivers. With
// --cgroup-root, as in kind, systemd names have an extra prefix.
var podCgroup = regexp.MustCompile(`^(?:(?:.+-)?kubepods(?:-[a-z]+)?-)?pod([0-9a-f]{8}[-_][0-9a-f_-]+?)(?:\.slice)?$`)

// podOf returns the pod UID in a cgroup file, or "". It uses the outermost match, because a pod can
// name the cgroups below its own.
func podOf(cgroup string) string {
	for line := range strings.Lines(cgroup) {
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(parts) < 3 {
			continue
		}
		for dir := range strings.SplitSeq(parts[2], "/") {
			if found := podCgroup.FindStringSubmatch(dir); found != nil {
				return strings.ReplaceAll(found[1], "_", "-")
			}
		}
	}
	return ""
}
