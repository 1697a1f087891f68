// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"
)

// model is the expected node state.
type model struct {
	claims   []*resourceapi.ResourceClaim
	prepared map[types.UID]bool // Prepare succeeded and Unprepare has not been called
	unsure   map[types.UID]bool // a call failed or crashed, so either state is allowed
}

// wanted returns the required and the permitted VLANs.
func (m *model) wanted() (must, may map[string]int32) {
	must, may = map[string]int32{}, map[string]int32{}
	for i, c := range m.claims {
		for j, r := range c.Status.Allocation.Devices.Results {
			vlan := int32(10*(i+1) + j)
			if m.prepared[c.UID] {
				must[r.Device] = vlan
			} else if m.unsure[c.UID] {
				may[r.Device] = vlan
			}
		}
	}
	return must, may
}

// Random sequences of competing claims, crashes, reboots and faults keep the invariants and leave the
// host unchanged.
func TestRandomClaimOperations(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		r := &rig{dir: t.TempDir(), boot: "boot-0", hw: newHardware(), api: newCluster(), log: io.Discard}
		r.start(t)
		defer func() { _ = r.Close() }()
		m := &model{prepared: map[types.UID]bool{}, unsure: map[types.UID]bool{}}
		before := map[string]int32{}
		for i := range vfs {
			before[vfName(i)] = int32(100 * (i + 1)) // preexisting VLANs
		}
		maps.Copy(r.hw.vlan, before)
		for i, devices := range [][]int{{0, 1}, {1, 2}, {3}, {2, 3}} {
			config := map[string]string{}
			for j := range devices {
				config[fmt.Sprintf("net%d", j)] = fmt.Sprintf(`{"vlan":%d}`, 10*(i+1)+j)
			}
			c := newClaim(fmt.Sprintf("c%d", i), fmt.Sprintf("p%d", i), config, devices...)
			m.claims = append(m.claims, c)
			r.api.add(c)
		}

		boots := 0
		rt.Repeat(map[string]func(*rapid.T){
			"prepare": func(rt *rapid.T) {
				c := rapid.SampledFrom(m.claims).Draw(rt, "claim")
				m.prepare(r, c, func() error { return r.prepareNow(t.Context(), c) })
			},
			"unprepare": func(rt *rapid.T) {
				c := rapid.SampledFrom(m.claims).Draw(rt, "claim")
				m.unprepare(r, c, func() error { _, err := r.Claims.unprepare(t.Context(), c.UID); return err })
			},
			"crash": func(rt *rapid.T) {
				c := rapid.SampledFrom(m.claims).Draw(rt, "claim")
				n := rapid.IntRange(0, 12).Draw(rt, "step")
				free := rapid.Bool().Draw(rt, "free")
				ended := r.crashing(n, func() {
					if free {
						m.unprepare(r, c, func() error { _, err := r.Claims.unprepare(t.Context(), c.UID); return err })
					} else {
						m.prepare(r, c, func() error { return r.prepareNow(t.Context(), c) })
					}
				})
				if ended {
					m.cut(c, free)
				}
				_ = r.Close()
				// Recovery can crash too.
				for r.crashing(rapid.IntRange(0, 12).Draw(rt, "step of start"), func() { r.start(t) }) {
					_ = r.Close()
				}
			},
			"reboot": func(rt *rapid.T) {
				boots++
				r.boot = fmt.Sprintf("boot-%d", boots)
				_ = r.Close()
				maps.Copy(r.hw.vlan, before)
				r.start(t)
			},
			"fault": func(rt *rapid.T) {
				call := rapid.SampledFrom([]string{"setup", "free", "inspect", "return"}).Draw(rt, "call")
				on := vfName(rapid.IntRange(0, vfs-1).Draw(rt, "device"))
				if call == "return" {
					on = string(rapid.SampledFrom(m.claims).Draw(rt, "claim").UID)
				}
				r.hw.fault[call+" "+on] = errors.New("no")
			},
			"repair": func(*rapid.T) { clear(r.hw.fault); r.api.err = nil },
			"outage": func(*rapid.T) { r.api.err = errors.New("unavailable") },
			"":       func(rt *rapid.T) { m.check(rt, r, before) },
		})

		clear(r.hw.fault)
		r.api.err = nil
		for _, c := range m.claims {
			_, err := r.Claims.unprepare(t.Context(), c.UID)
			require.NoError(rt, err)
		}

		require.Equal(rt, before, r.hw.vlan)
		require.Empty(rt, r.rows.Allocations())
		keys, err := r.records.Keys()
		require.NoError(rt, err)
		require.Empty(rt, keys)
		require.Empty(rt, r.reservations.byClaim)
		require.Empty(rt, r.reservations.notReady)
	})
}

// prepareNow runs Prepare on this goroutine, so that a simulated crash can be recovered.
func (r *rig) prepareNow(ctx context.Context, c *resourceapi.ResourceClaim) error {
	var fresh *resourceapi.ResourceClaim
	r.api.set(func() { fresh = r.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].DeepCopy() })
	_, err := r.Claims.prepare(ctx, fresh, driver)
	return err
}

func (m *model) prepare(_ *rig, c *resourceapi.ResourceClaim, call func() error) {
	m.unsure[c.UID] = m.unsure[c.UID] || !m.prepared[c.UID]
	if call() == nil {
		m.prepared[c.UID] = true
		delete(m.unsure, c.UID)
		return
	}
	if m.prepared[c.UID] { // an earlier partial release could not be completed
		delete(m.prepared, c.UID)
		m.unsure[c.UID] = true
	}
}

func (m *model) unprepare(r *rig, c *resourceapi.ResourceClaim, call func() error) {
	// The kubelet unprepares for an ending pod and prepares again for a new one.
	r.api.set(func() { r.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].Status.Devices = nil })
	if m.prepared[c.UID] {
		delete(m.prepared, c.UID)
		m.unsure[c.UID] = true
	}
	if call() == nil {
		delete(m.unsure, c.UID)
	}
}

func (m *model) cut(c *resourceapi.ResourceClaim, free bool) {
	if free && m.prepared[c.UID] {
		delete(m.prepared, c.UID)
		m.unsure[c.UID] = true
	}
}

func (m *model) check(rt *rapid.T, r *rig, before map[string]int32) {
	must, may := m.wanted()
	for name, was := range before {
		got := r.hw.vlan[name]
		if want, ok := must[name]; ok && got != want && m.podError(r, name) == nil {
			rt.Fatalf("device %s: VLAN %d, want %d", name, got, want)
		}
		_, mustSet := must[name]
		_, maySet := may[name]
		if !mustSet && !maySet && got != was {
			rt.Fatalf("device %s: VLAN %d, want %d as before", name, got, was)
		}
	}
	holders := map[string]types.UID{}
	for _, a := range r.rows.Allocations() {
		if other, twice := holders[a.DeviceName]; twice {
			rt.Fatalf("device %s is prepared for %s and %s", a.DeviceName, other, a.ClaimUID)
		}
		holders[a.DeviceName] = a.ClaimUID
		if !m.prepared[a.ClaimUID] && !m.unsure[a.ClaimUID] {
			rt.Fatalf("row of claim %s, which is freed", a.ClaimUID)
		}
	}
	for _, c := range m.claims {
		if m.prepared[c.UID] && len(r.rows.OfClaim(c.UID)) != len(c.Status.Allocation.Devices.Results) {
			rt.Fatalf("claim %s is prepared and has rows %v", c.UID, r.rows.OfClaim(c.UID))
		}
	}
}

// podError returns the error that blocks the claim's pod.
func (m *model) podError(r *rig, name string) error {
	for _, a := range r.rows.OfDevice(name) {
		if err := r.Ready(a.PodUID); err != nil {
			return err
		}
	}
	return nil
}
