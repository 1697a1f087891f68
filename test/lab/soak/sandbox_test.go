// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package soak_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

type verb string

const (
	add verb = "ADD"
	del verb = "DEL"

	never = time.Duration(math.MaxInt64)
)

// callKind groups calls that take about equally long.
type callKind struct {
	verb     verb
	workload workload
}

var errKilled = errors.New("weft-cni was killed")

// sandbox is a pod with its network namespace.
type sandbox struct {
	lab.Sandbox
	workload workload
	netlink  *netlink.Handle
	held     []string // its addresses after the last call
}

func (r *rig) newSandbox(ctx context.Context, name string, kind workload) (*sandbox, error) {
	pod, err := r.node.CreatePod(ctx, metav1.NamespaceDefault, name, kind.networks)
	if err != nil {
		return nil, err
	}
	s := &sandbox{workload: kind}
	if s.Sandbox, err = r.node.NewSandbox(ctx, pod); err != nil {
		return nil, err
	}
	s.netlink, err = r.openNetNS(s.NetNS)
	return s, err
}

func (r *rig) removeSandbox(ctx context.Context, s *sandbox) error {
	s.netlink.Close()
	return errors.Join(r.node.RemoveSandbox(ctx, s.Sandbox), r.node.DeletePod(ctx, s.Pod))
}

func (r *rig) openNetNS(path string) (*netlink.Handle, error) {
	ns, err := netns.GetFromPath(r.node.Path(path))
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return netlink.NewHandleAt(ns, syscall.NETLINK_ROUTE)
}

// call runs weft-cni and sends it SIGKILL after a delay. It returns errKilled only if the process died
// of that. Whatever the outcome, the sandbox's addresses must be unique afterwards.
func (r *rig) call(ctx context.Context, s *sandbox, v verb, killAfter time.Duration) (err error) {
	for _, address := range s.held {
		r.inUse.Delete(address)
	}
	var kill *time.Timer
	var start time.Time
	cni := r.node.CNI(func(cmd *exec.Cmd) {
		start = time.Now()
		kill = time.AfterFunc(killAfter, func() { cmd.Process.Kill() })
	})
	if v == add {
		_, err = cni.AddNetworkList(ctx, r.conf, s.Runtime())
	} else {
		err = cni.DelNetworkList(ctx, r.conf, s.Runtime())
	}
	sent := kill != nil && !kill.Stop()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && sent && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL {
		err = errKilled
	}
	if err == nil && (v == add || len(s.held) > 0) {
		r.durations.Store(callKind{v, s.workload}, time.Since(start))
	}
	if err := r.registerAddresses(s); err != nil {
		return err
	}
	if v == add && err == nil && len(s.held) != s.workload.addresses {
		return fmt.Errorf("ADD of %s gave the addresses %v, want %d", s.workload.networks, s.held, s.workload.addresses)
	}
	return err
}

func (r *rig) registerAddresses(s *sandbox) (err error) {
	if s.held, err = s.addresses(); err != nil {
		return err
	}
	for _, address := range s.held {
		if other, taken := r.inUse.LoadOrStore(address, s.ID); taken {
			return fmt.Errorf("%w: %s is in the sandboxes %s and %s", errDuplicate, address, other, s.ID)
		}
	}
	return nil
}

// addresses reads the sandbox's global addresses from the kernel.
func (s *sandbox) addresses() (all []string, _ error) {
	list, err := s.netlink.AddrList(nil, netlink.FAMILY_ALL)
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		return s.addresses()
	}
	for _, a := range list {
		if a.IP.IsGlobalUnicast() {
			all = append(all, a.IP.String())
		}
	}
	slices.Sort(all)
	return all, err
}

// podLinks returns the names of a namespace's links, if of a kind that the plugins create for pods.
func podLinks(namespace *netlink.Handle) (names []string, _ error) {
	list, err := namespace.LinkList()
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		return podLinks(namespace)
	}
	for _, l := range list {
		if name := l.Attrs().Name; l.Type() == "macvlan" || l.Type() == "veth" && name != "data" && name != "switch" {
			names = append(names, name)
		}
	}
	return names, err
}
