// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/vm/bundle"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// A replay matches the agent's result, including addresses taken from network-status.
func TestRecordReplays(t *testing.T) {
	f := newFixture(t, 1)
	const want = "10.244.0.9"
	for _, mode := range []Mode{Observe, Report, Publish} {
		t.Run(string(mode), func(t *testing.T) {
			r, stop := f.start(t, mode, func(r *Reporter) {
				pods := r.cfg.Pods
				r.cfg.Pods = func(uid string) (Pod, bool) {
					p, ok := pods(uid)
					p.NetworkStatus = `[{"name":"kindnet","interface":"eth0","ips":["10.244.0.9"],"default":true}]`
					return p, ok
				}
			})
			defer stop()
			f.waitReadSince(t, r, time.Time{})
			if replayed := recorded(t, r); replayed[0].IP != want {
				t.Errorf("%s, want %s", replayed[0].IP, want)
			}
		})
	}
}

// recorded records and replays the only VM, and checks the result against Reporter.VMIs.
func recorded(t *testing.T, r *Reporter) []vmistatus.Interface {
	t.Helper()
	text, err := r.Record(t.Context(), "ns", vmName(0))
	if err != nil {
		t.Fatal(err)
	}
	b, err := bundle.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	var reported []vmistatus.Interface
	for _, i := range r.VMIs()[0].Interfaces {
		reported = append(reported, i.Interface)
	}
	replayed := b.Replay(false).Interfaces
	if d := cmp.Diff(reported, replayed); d != "" || len(replayed) == 0 {
		t.Fatalf("(-reported +replayed):\n%s", d)
	}
	return replayed
}

// A recording has a paused VM's last guest data, and omits an unreachable domain.
func TestRecordUnreadableSources(t *testing.T) {
	f := newFixture(t, 1)
	libvirt := libvirttest.New("ns_" + vmName(0))
	defer libvirt.Drop()
	var fails atomic.Bool
	r, stop := f.start(t, Observe, func(r *Reporter) {
		pods := r.cfg.Pods
		r.cfg.Pods = func(uid string) (Pod, bool) {
			p, ok := pods(uid)
			p.NetworkStatus = "[]"
			return p, ok
		}
		r.dial = func(string) func(context.Context) (net.Conn, error) {
			return func(context.Context) (net.Conn, error) {
				if fails.Load() {
					return nil, source.ErrNoLauncher
				}
				return libvirt.Dial(), nil
			}
		}
	})
	defer stop()
	f.waitReadSince(t, r, time.Time{})

	record := func() *bundle.Bundle {
		text, err := r.Record(t.Context(), "ns", vmName(0))
		if err != nil {
			t.Fatal(err)
		}
		b, err := bundle.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}

	libvirt.Set(func() {
		libvirt.State = 3
		libvirt.Guest = func(bool) ([]byte, uint32) { return libvirttest.Failure(55, "domain is not running"), 1 }
	})
	libvirt.SendEvent()
	eventually.True(t, "the paused state", func() bool { return r.VMIs()[0].State == "paused" })
	if all := record().Replay(false).Interfaces; len(all) != 1 || all[0].IP != "10.0.0.5" {
		t.Errorf("paused: %+v", all)
	}

	fails.Store(true)
	if b := record(); b.DomainXML != nil || b.VMI == nil || b.Pod == nil {
		t.Errorf("%+v, want all but the domain", b)
	}
}

// A replay also matches when guest and Multus data come only from the previous status.
func TestRecordFromPreviousStatus(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*libvirttest.Fake)
		why    string // expected in the bundle
	}{
		"paused": {func(libvirt *libvirttest.Fake) { libvirt.State = 3 }, "the guest agent is unavailable"},
		"the agent fails": {func(libvirt *libvirttest.Fake) {
			libvirt.Guest = func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "QEMU guest agent is not connected"), 1 }
		}, "QEMU guest agent is not connected"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			f.api.Apply(`
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {namespace: ns, name: vm0, uid: uid-vm0, labels: {kubevirt.io/nodeName: here}}
spec:
  domain: {devices: {interfaces: [{name: default, bridge: {}}, {name: red, bridge: {}}]}}
  networks: [{name: default, pod: {}}, {name: red, multus: {networkName: red}}]
status:
  phase: Running
  activePods: {vm0: here}
  interfaces:
  - {name: default, mac: "02:00:00:00:00:01", ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7], interfaceName: ens3, infoSource: "domain, guest-agent", queueCount: 1, linkState: up}
  - {name: red, infoSource: multus-status, podInterfaceName: podb1f51a511f1}
  - {mac: "02:42:00:00:00:01", interfaceName: br0, ipAddress: 172.17.0.1, ipAddresses: [172.17.0.1], infoSource: guest-agent}
`)

			libvirt := libvirttest.New("ns_" + vmName(0))
			c.change(libvirt)
			defer libvirt.Drop()
			r, stop := f.start(t, Observe, func(r *Reporter) {
				r.dial = func(string) func(context.Context) (net.Conn, error) {
					return func(context.Context) (net.Conn, error) { return libvirt.Dial(), nil }
				}
			})
			defer stop()

			eventually.True(t, "the first poll", func() bool {
				all := r.VMIs()
				return len(all) == 1 && all[0].Agent == "silent"
			})
			// The state is already silent before the first call fails.
			eventually.True(t, "the record to contain "+c.why, func() bool {
				text, err := r.Record(t.Context(), "ns", vmName(0))
				if err != nil {
					t.Fatal(err)
				}
				return strings.Contains(string(text), c.why)
			})
			if replayed := recorded(t, r); len(replayed) != 3 || replayed[0].IP != "10.7.7.7" {
				t.Errorf("replayed %+v", replayed)
			}
		})
	}
}
