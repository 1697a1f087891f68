// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// Host is an in-memory kernel.Host. It needs no privileges, is safe for concurrent use and works
// in a synctest bubble.
//
// Unlike a real kernel, it probes drivers and cleans up namespaces synchronously.
type Host struct {
	mu         sync.Mutex
	functions  map[pci.Addr]*function
	namespaces map[string]*namespace // by path; the host's is ""
	lastID     uint64
	watchers   map[*func()]bool
	faults     []*fault
	blocks     map[string]<-chan struct{}
	counts     map[string]int
	calls      []string

	exclusiveRDMA bool
	rdmaDevices   []pci.RDMAInfo
	step          func(method string)
}

// function is a PCI function. Netdevs and NumVFs are computed by sysfsView.
type function struct {
	pci.Function
	name  string // link name to use when probing
	mac   net.HardwareAddr
	late  bool // see DelayLinks
	awake bool // see Appear

	switchdev bool
	rdmaIn    string // path of the namespace that its RDMA device was moved to
	uverbs    *int   // number of its node after a move

	vf       kernel.VF        // settings on the PF; the MAC is the last one set by either side
	adminMAC net.HardwareAddr // administrative MAC, set through the PF
}

type namespace struct {
	path  string
	id    uint64
	links map[int]*link
	next  int // last assigned ifindex
}

type link struct {
	kernel.Link

	noCarrier bool
	tuning    kernel.Tuning
	podUpper  string // see AddPodUpper
}

// hostID is the inode of a real kernel's initial namespace.
const hostID = 4026531840

// NewHost returns a machine with only the host namespace and lo.
func NewHost() *Host {
	m := &Host{
		functions:  map[pci.Addr]*function{},
		namespaces: map[string]*namespace{},
		lastID:     hostID - 1,
		watchers:   map[*func()]bool{},
		blocks:     map[string]<-chan struct{}{},
		counts:     map[string]int{},
	}
	m.AddNamespace("")
	return m
}

// AddPF adds an igb function whose link is up. With totalVFs 0 it has no SR-IOV.
func (h *Host) AddPF(addr pci.Addr, name string, totalVFs int) {
	h.change(func() {
		f := &function{
			Addr:     addr,
			Class:    0x020000,
			Vendor:   "0x8086",
			Device:   "0x10c9",
			Driver:   "igb",
			VFID:     -1,
			TotalVFs: totalVFs,
			NUMANode: -1,
			PCIeRoot: "pci" + string(addr[:5]) + "00", name: name, mac: macOf(addr),
		}
		h.functions[addr] = f
		h.host().add(f.newLink(name)).Up = true
	})
}

// VFAddr returns a VF's address using igb's offset (0x80) and stride (2).
func VFAddr(pf pci.Addr, vf int) pci.Addr {
	var domain, bus, dev, fn int
	if _, err := fmt.Sscanf(string(pf), "%x:%x:%x.%x", &domain, &bus, &dev, &fn); err != nil {
		panic(fmt.Sprintf("PCI address %q: %v", pf, err))
	}
	routing := bus<<8 | dev<<3 | fn
	routing += 0x80 + 2*vf
	return pci.Addr(fmt.Sprintf("%04x:%02x:%02x.%x", domain, routing>>8, routing>>3&0x1f, routing&7))
}

// macOf derives a MAC address from a PCI address.
func macOf(addr pci.Addr) net.HardwareAddr {
	sum := uint32(2166136261)
	for _, b := range []byte(addr) {
		sum = (sum ^ uint32(b)) * 16777619
	}
	return net.HardwareAddr{2, 0, byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)}
}

// ChangeFunction edits a function's properties.
func (h *Host) ChangeFunction(addr pci.Addr, f func(*pci.Function)) {
	h.change(func() { f(&h.mustFunction(addr).Function) })
}

// ChangeLink edits a link without validation. It panics if the link does not exist.
func (h *Host) ChangeLink(ns kernel.Namespace, name string, f func(*kernel.Link)) {
	h.change(func() { f(&h.mustNamespace(ns).named(name).Link) })
}

// AddLink adds a link, a veth by default, and assigns its index.
func (h *Host) AddLink(ns kernel.Namespace, l kernel.Link) kernel.Link {
	var added kernel.Link
	h.change(func() {
		if l.Kind == "" {
			l.Kind = "veth"
		}
		if l.MTU == 0 {
			l.MTU = 1500
		}
		added = clone(h.mustNamespace(ns).add(&link{Link: l}))
	})
	return added
}

// RenamePF renames a function's link on the host.
func (h *Host) RenamePF(addr pci.Addr, name string) {
	h.change(func() {
		f := h.mustFunction(addr)
		f.name = name
		h.host().of(addr).Name = name
	})
}

// AddNamespace creates a network namespace that contains lo.
func (h *Host) AddNamespace(path string) kernel.Namespace {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastID++
	ns := &namespace{path: path, id: h.lastID, links: map[int]*link{}}
	ns.add(&link{Name: "lo", MTU: 65536, Kind: "device"})
	h.namespaces[path] = ns
	return kernel.Namespace{Path: path, ID: ns.id}
}

// DestroyNamespace deletes a namespace and its virtual links. PCI links return to the host, down and
// without addresses. They keep their name or, on a conflict, become dev<index>, and lose conflicting
// alternative names.
func (h *Host) DestroyNamespace(path string) {
	h.change(func() {
		ns := h.mustNamespace(kernel.Namespace{Path: path})
		delete(h.namespaces, path)
		host := h.host()
		for _, index := range slices.Sorted(maps.Keys(ns.links)) {
			l := ns.links[index]
			if l.PCI == "" && l.Parent == "" {
				continue
			}
			l.AltNames = slices.DeleteFunc(l.AltNames, func(n string) bool { return host.named(n) != nil })
			if host.named(l.Name) != nil {
				l.Name = host.free("dev", index)
			}
			l.Up = false
			l.Running = false
			l.Addrs = nil
			host.add(l)
		}
	})
}

// DelayLinks delays the links of a PF's future VFs until Appear.
func (h *Host) DelayLinks(pf pci.Addr) { h.change(func() { h.mustFunction(pf).late = true }) }

// Appear creates the link of a VF delayed by DelayLinks.
func (h *Host) Appear(vf pci.Addr) {
	h.change(func() {
		f := h.mustFunction(vf)
		f.awake = true
		h.probe(f)
	})
}

// Snapshot describes the machine for comparison with go-cmp. It omits link indexes, which a move can
// change.
func (h *Host) Snapshot() map[string]string {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]string{}
	for addr, f := range h.functions {
		all["function "+string(addr)] = fmt.Sprintf("driver=%q numvfs=%d", f.Driver, h.numVFs(f))
		if f.PF != "" {
			all["vf "+string(addr)] = fmt.Sprintf("mac=%s vlan=%d qos=%d trust=%t spoof=%t qinq=%t link=%d rate=%d-%d",
				f.vf.MAC, f.vf.VLAN, f.vf.QoS, *f.vf.Trust, *f.vf.Spoof, f.vf.QinQ, f.vf.LinkState, f.vf.MinTxRate, f.vf.MaxTxRate)
		}
	}
	for path, ns := range h.namespaces {
		if path == "" {
			path = "host"
		}
		all["namespace "+path] = "live"
		for _, l := range ns.links {
			slices.Sort(l.AltNames)
			all["link "+path+" "+l.Name] = fmt.Sprintf("alt=%s mac=%s mtu=%d up=%t pci=%q addrs=%v flags=%v xdp=%d tuning=%v",
				strings.Join(l.AltNames, ","), l.MAC, l.MTU, l.Up, l.PCI, l.Addrs, l.Flags, l.XDP, l.tuning)
		}
	}
	return all
}

// change runs f under the lock and notifies watchers.
func (h *Host) change(f func()) {
	h.mu.Lock()
	func() {
		defer h.mu.Unlock() // f panics on a missing object
		f()
	}()
	h.notify()
}

func (h *Host) notify() {
	h.mu.Lock()
	watchers := slices.Collect(maps.Keys(h.watchers))
	h.mu.Unlock()
	for _, w := range watchers {
		(*w)()
	}
}

// Watch calls changed once, and after every change, until ctx ends.
func (h *Host) Watch(ctx context.Context, changed func()) error {
	if err := h.call("Watch"); err != nil {
		return err
	}
	h.mu.Lock()
	h.watchers[&changed] = true
	h.mu.Unlock()
	changed()
	<-ctx.Done()
	h.mu.Lock()
	delete(h.watchers, &changed)
	h.mu.Unlock()
	return nil
}

func (h *Host) host() *namespace { return h.namespaces[""] }

func (h *Host) mustFunction(addr pci.Addr) *function {
	f, ok := h.functions[addr]
	if !ok {
		panic(fmt.Sprintf("no PCI function %s", addr))
	}
	return f
}

func (h *Host) mustNamespace(ns kernel.Namespace) *namespace {
	n, err := h.namespace(ns)
	if err != nil {
		panic(err)
	}
	return n
}
