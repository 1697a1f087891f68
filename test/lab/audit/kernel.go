// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// Sandbox is a pod's network namespace.
type Sandbox struct {
	Node  string
	Path  string
	Links []Link // except lo
}

// Link is a network interface.
type Link struct {
	Name, MAC string
	Index     int
	Addresses []netip.Addr // of global scope, sorted
	Unusable  bool         // an address is tentative, or failed duplicate address detection
}

// ReadSandboxes reads the network namespaces that are mounted in a directory of a node.
func ReadSandboxes(node, dir string) ([]Sandbox, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		return nil, err
	}
	var all []Sandbox
	for _, path := range paths {
		s := Sandbox{Node: node, Path: path}
		err := InNamespace(path, s.readLinks)
		// The runtime creates the file before it mounts the namespace, and unmounts it before removing it.
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.EINVAL) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		all = append(all, s)
	}
	return all, nil
}

func (s *Sandbox) readLinks() error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagLoopback != 0 {
			continue
		}
		addresses, err := i.Addrs()
		if err != nil {
			return err
		}
		l := Link{Name: i.Name, MAC: i.HardwareAddr.String(), Index: i.Index}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				l.Addresses = append(l.Addresses, p.Addr())
				l.Unusable = l.Unusable || !canBind(p.Addr())
			}
		}
		slices.SortFunc(l.Addresses, netip.Addr.Compare)
		s.Links = append(s.Links, l)
	}
	return nil
}

func canBind(address netip.Addr) bool {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, 0)))
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

// InNamespace runs f in a network namespace.
func InNamespace(path string, f func() error) error {
	target, err := os.Open(path)
	if err != nil {
		return err
	}
	defer target.Close()
	runtime.LockOSThread() //nolint:forbidigo // the auditor is not linked with internal/host
	defer runtime.UnlockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer own.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	defer func() {
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err) // other goroutines would run in the pod's namespace
		}
	}()
	return f()
}

// Duplicates describes each address that two interfaces have. Sandboxes are read one after the other,
// so only a duplicate that two readings show is certain.
func Duplicates(sandboxes []Sandbox) (found []string) {
	users := map[netip.Addr]string{}
	for _, s := range sandboxes {
		for _, l := range s.Links {
			user := fmt.Sprintf("%s of %s on %s", l.Name, filepath.Base(s.Path), s.Node)
			for _, a := range l.Addresses {
				if first, ok := users[a]; ok {
					found = append(found, fmt.Sprintf("%s is used twice: by %s and by %s", a, first, user))
				}
				users[a] = user
			}
		}
	}
	return found
}
