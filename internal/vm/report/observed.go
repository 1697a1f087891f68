// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

const (
	// observedDelay limits how often a guest's packets can cause a reconcile.
	observedDelay = time.Second
	// expiryPoll is how often observed addresses are checked for expiry.
	expiryPoll = time.Minute
)

// tappedNIC identifies a listener. A NIC that is plugged again with another MAC gets a new one.
type tappedNIC struct {
	name, tap string
	mac       [6]byte
}

type listener struct {
	*Listener
	stop context.CancelFunc
}

// tappedNICs lists the NICs whose address only their packets can reveal. No other NIC pays for a packet
// socket.
func tappedNICs(vmi *v1.VirtualMachineInstance, eval *evaluation) []tappedNIC {
	var all []tappedNIC
	for _, spec := range vmi.Spec.Domain.Devices.Interfaces {
		nics := eval.source.Domain.Interfaces
		n := slices.IndexFunc(nics, func(n vmistatus.NIC) bool { return n.Name == spec.Name && n.Target != "" && n.LinkState == "up" })
		unknown := slices.ContainsFunc(eval.Interfaces, func(i snapshot.Interface) bool { return i.Name == spec.Name && i.LacksSource() })
		if n < 0 || !unknown || spec.Masquerade != nil {
			continue
		}
		if mac, _ := net.ParseMAC(nics[n].MAC); len(mac) == 6 {
			all = append(all, tappedNIC{spec.Name, nics[n].Target, [6]byte(mac)})
		}
	}
	return all
}

// trackTaps starts and stops the VM's listeners. They do not need libvirt, so they continue while it
// cannot be read.
func (r *Reporter) trackTaps(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, vm *trackedVM, eval *evaluation, running *sync.WaitGroup) {
	if !r.cfg.ObservedAddresses || eval.Fault != "" || eval.source.Initial() {
		return
	}
	wanted := tappedNICs(vmi, eval)

	r.mu.Lock()
	defer r.mu.Unlock()
	for nic, l := range vm.listeners {
		if !slices.Contains(wanted, nic) {
			l.stop()
			delete(vm.listeners, nic)
			r.queue.Add(key) // eval has its addresses
		}
	}
	for _, nic := range wanted {
		if _, ok := vm.listeners[nic]; ok {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		l := &Listener{
			Launcher: source.Launcher{Processes: r.processes, Pod: vm.pod},
			Tap:      nic.tap,
			MAC:      nic.mac,
			Changed:  func() { r.queue.AddAfter(key, observedDelay) },
		}
		vm.listeners[nic] = listener{l, stop}
		running.Go(func() { l.Run(ctx) })
	}

	if slices.ContainsFunc(eval.Interfaces, func(i snapshot.Interface) bool { return len(i.Observed) > 1 }) {
		r.queue.AddAfter(key, expiryPoll)
	}
}

// addObserved adds what the VM's listeners know to report.
func (r *Reporter) addObserved(vm *trackedVM, report *snapshot.VM) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range report.Interfaces { // not in the map's order, which would reorder the warnings
		for nic, l := range vm.listeners {
			if nic.name == report.Interfaces[i].Name {
				addresses, err := l.Addresses()
				report.Observe(nic.name, addresses, err)
			}
		}
	}
}

// inheritObserved gives new listeners the addresses in the VMI's report, because an idle guest may send
// nothing for a long time after an agent restart or a migration. It reports whether that added any.
func (r *Reporter) inheritObserved(vmi *v1.VirtualMachineInstance, vm *trackedVM, old *v1alpha1.VMINetworkReport) (added bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for nic, l := range vm.listeners {
		added = l.Inherit(observedIn(old, vmi, nic.name, net.HardwareAddr(nic.mac[:]).String())) || added
	}
	return added
}

// keepObserved copies the report's observed addresses to a VM that is unreadable, and so may not have
// its listeners yet.
func keepObserved(vmi *v1.VirtualMachineInstance, report *snapshot.VM, old *v1alpha1.VMINetworkReport) {
	report.Interfaces = slices.Clone(report.Interfaces)
	report.Warnings = slices.Clone(report.Warnings)
	for _, i := range report.Interfaces {
		if len(i.Observed) == 0 {
			report.Observe(i.Name, observedIn(old, vmi, i.Name, i.MAC), nil)
		}
	}
}

// observedIn returns the observed addresses of a NIC, if the report is about this VMI.
func observedIn(report *v1alpha1.VMINetworkReport, vmi *v1.VirtualMachineInstance, name, mac string) []string {
	for _, i := range report.Status.Interfaces {
		if i.Name == name && vmistatus.SameMAC(i.MAC, mac) && metav1.IsControlledBy(report, vmi) {
			return i.ObservedAddresses
		}
	}
	return nil
}
