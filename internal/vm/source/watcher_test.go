// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/vmistatus"
)

// Polling is fast until the guest has an address, then slow.
func TestPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		f.Addresses("127.0.0.1", "fe80::1")
		_, latest := startWatcher(t, f)
		latest()

		time.Sleep(time.Minute)
		latest()
		if f.AgentCalls() < 12 {
			t.Errorf("a guest without address was called %d times a minute", f.AgentCalls())
		}

		f.Set(func() { f.Addresses("10.0.0.5") })
		time.Sleep(defaultFast)
		if s := latest(); !s.hasAddress() {
			t.Errorf("%+v: the address is not seen", s)
		}

		before := f.AgentCalls()
		time.Sleep(10 * defaultSlow)
		latest()
		if n := f.AgentCalls() - before; n < 9 || n > 11 {
			t.Errorf("a guest with an address was called %d times in ten of the slow intervals", n)
		}

		before = f.AgentCalls()
		for range 100 { // coalesced into one poll
			f.SendEvent()
		}
		time.Sleep(2 * debounce)
		latest()
		if n := f.AgentCalls() - before; n < 1 || n > 3 {
			t.Errorf("a hundred events caused %d calls", n)
		}
	})
}

func TestGuestDataExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		_, latest := startWatcher(t, f)
		s := latest()
		require.NotNil(t, s.Domain)
		require.Equal(t, vmistatus.AgentConnected, s.Domain.Agent)

		// The guest agent disconnects: its data becomes stale, then is dropped.
		f.Set(func() { f.XML = libvirttest.XML("ns_vm", "disconnected") })
		f.SendEvent()
		time.Sleep(2 * debounce)
		assert.Equal(t, vmistatus.AgentSilent, latest().Domain.Agent, "agent just gone")
		time.Sleep(defaultGrace)
		assert.Equal(t, vmistatus.AgentDisconnected, latest().Domain.Agent, "agent gone for long")

		// It reconnects.
		f.Set(func() { f.XML = libvirttest.XML("ns_vm", "connected") })
		f.SendEvent()
		time.Sleep(2 * debounce)
		assert.Equal(t, vmistatus.AgentConnected, latest().Domain.Agent, "agent back")

		// A paused VM keeps its guest data indefinitely.
		f.Set(func() { f.State = 3 })
		f.SendEvent()
		time.Sleep(time.Hour)
		s = latest()
		assert.Equal(t, Paused, s.State, "while paused")
		assert.Equal(t, vmistatus.AgentSilent, s.Domain.Agent, "while paused")
		assert.LessOrEqual(t, time.Since(s.At), defaultSlow, "while paused")
		assert.GreaterOrEqual(t, time.Since(s.Asked), time.Hour, "while paused")

		f.Set(func() { f.State = 1 })
		f.SendEvent()
		time.Sleep(2 * debounce)
		// libvirt stops.
		f.Set(func() { f.Silent, f.State = true, 0 })
		f.Drop()
		s = latest()
		assert.Error(t, s.Err, "just after libvirt ended")
		assert.Error(t, s.Domain.Err, "just after libvirt ended")
		assert.Equal(t, vmistatus.AgentSilent, s.Domain.Agent, "just after libvirt ended")
		assert.Len(t, s.Domain.Guest, 1, "just after libvirt ended")

		time.Sleep(defaultGrace + time.Second)
		assert.Equal(t, vmistatus.AgentDisconnected, latest().Domain.Agent, "libvirt gone for long")

		f.Set(func() { f.Silent, f.State = false, 1 })
		time.Sleep(lastRetry)
		s = latest()
		require.NoError(t, s.Err, "libvirt back")
		require.NoError(t, s.Domain.Err, "libvirt back")
		assert.Equal(t, vmistatus.AgentConnected, s.Domain.Agent, "libvirt back")
	})
}

// Pausing and resuming does not restore dropped guest data. Only a new reply does.
func TestDroppedStaysDropped(t *testing.T) {
	fails := func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "QEMU guest agent is not connected"), 1 }

	for name, goes := range map[string]func(*libvirttest.Fake){
		"its channel is closed": func(f *libvirttest.Fake) { f.XML = libvirttest.XML("ns_vm", "disconnected") },
		"it fails":              func(f *libvirttest.Fake) { f.Guest = fails },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := libvirttest.New("ns_vm")
				good := f.Guest
				xml := f.XML
				_, latest := startWatcher(t, f)
				latest()
				gone := func(when string) {
					t.Helper()
					f.SendEvent()
					time.Sleep(defaultGrace / 2)
					if s := latest(); s.Domain.Agent != vmistatus.AgentDisconnected || s.Dropped.After(time.Now()) || s.Dropped.IsZero() {
						t.Errorf("%s: agent %v, dropped %v", when, s.Domain.Agent, s.Dropped)
					}
				}

				f.Set(func() { goes(f) })
				f.SendEvent()
				time.Sleep(2 * defaultGrace)
				gone("gone for long")

				f.Set(func() { f.State = 3 })
				gone("paused")
				time.Sleep(time.Hour)
				gone("paused for long")

				f.Set(func() { f.State = 1 })
				gone("it runs again")

				f.Set(func() { f.Guest, f.XML = good, xml })
				f.SendEvent()
				time.Sleep(2 * defaultSlow)
				if s := latest(); s.Domain.Agent != vmistatus.AgentConnected || !s.Dropped.IsZero() {
					t.Errorf("after reconnecting: agent %v, dropped %v", s.Domain.Agent, s.Dropped)
				}
			})
		})
	}
}

// linkDown sets the NIC's link down in the domain.
func linkDown(f *libvirttest.Fake) {
	f.Set(func() { f.XML = strings.Replace(f.XML, "<alias", "<link state='down'/><alias", 1) })
	f.SendEvent()
}

// A hung guest agent does not hide domain changes. Calls to it back off, because each one blocks
// libvirt's other users of the agent.
func TestHungAgent(t *testing.T) {
	for name, first := range map[string]bool{"from the start": true, "later": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := libvirttest.New("ns_vm")
				f.Mute = first
				_, latest := startWatcher(t, f)
				s := latest()
				require.NotNil(t, s.Domain)
				require.Len(t, s.Domain.Interfaces, 1)

				f.Set(func() { f.Mute = true })
				linkDown(f)
				time.Sleep(defaultAgent + 2*debounce)
				s = latest()
				require.NoError(t, s.Err)
				require.NoError(t, s.Domain.Err)
				require.Error(t, s.Domain.GuestErr)
				assert.Equal(t, vmistatus.AgentSilent, s.Domain.Agent)
				assert.Equal(t, first, len(s.Domain.Guest) == 0)
				assert.Equal(t, "down", s.Domain.Interfaces[0].LinkState)

				before := f.AgentCalls()
				time.Sleep(10 * time.Minute)
				s = latest()
				require.NoError(t, s.Err)
				require.NoError(t, s.Domain.Err)
				assert.Equal(t, vmistatus.AgentDisconnected, s.Domain.Agent)
				assert.False(t, s.At.Before(time.Now().Add(-defaultSlow-defaultLimit)), "the domain was last read at %v", s.At)
				assert.LessOrEqual(t, f.AgentCalls()-before, 15, "calls of the agent in ten minutes")

				f.Set(func() { f.Mute = false })
				time.Sleep(defaultSlow + defaultAgent + lastRetry)
				s = latest()
				assert.Equal(t, vmistatus.AgentConnected, s.Domain.Agent)
				require.NoError(t, s.Domain.GuestErr)
				assert.Len(t, s.Domain.Guest, 1)
			})
		})
	}
}

// A failing guest agent is retried quickly, and its data kept, for the grace period. Paused time does
// not count.
func TestFailingAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		_, latest := startWatcher(t, f)
		latest()
		time.Sleep(defaultSlow + time.Second) // the last success is older than the grace period

		good := f.Guest
		fails := func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "QEMU guest agent is not connected"), 1 }
		f.Set(func() { f.Guest = fails })
		f.SendEvent()
		time.Sleep(2 * debounce)
		before := f.AgentCalls()
		time.Sleep(defaultGrace - 6*debounce) // leave time to notice the pause within the grace period
		if s := latest(); s.Domain.Agent != vmistatus.AgentSilent || len(s.Domain.Guest) != 1 {
			t.Errorf("an agent that fails for a short time: %+v", s.Domain)
		}
		if n := f.AgentCalls() - before; n < 10 {
			t.Errorf("an agent that fails was called %d times within the grace", n)
		}

		f.Set(func() { f.State = 3 })
		f.SendEvent()
		time.Sleep(time.Hour)
		if s := latest(); s.Domain.Agent != vmistatus.AgentSilent {
			t.Errorf("paused: %v", s.Domain.Agent)
		}

		f.Set(func() { f.State = 1 })
		f.SendEvent()
		time.Sleep(defaultGrace + defaultSlow)
		if s := latest(); s.Domain.Agent != vmistatus.AgentDisconnected || s.Domain.GuestErr == nil {
			t.Errorf("an agent that fails for long: %+v", s.Domain)
		}

		f.Set(func() { f.Guest = good })
		time.Sleep(defaultSlow)
		if s := latest(); s.Domain.Agent != vmistatus.AgentConnected || s.Domain.GuestErr != nil {
			t.Errorf("it answers again: %+v", s.Domain)
		}
	})
}

// A domain that starts or restarts later is noticed through its event.
func TestStartsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		f.SetDomains()
		_, latest := startWatcher(t, f)
		for range 3 {
			time.Sleep(5*time.Minute + 7*time.Second)
			if s := latest(); !errors.Is(s.Err, ErrNoDomain) {
				t.Errorf("%+v, want ErrNoDomain", s)
			}
			f.SetDomains("ns_vm")
			f.SendEvent()
			time.Sleep(2 * debounce)
			if s := latest(); s.Err != nil || s.Domain == nil || s.Domain.Agent != vmistatus.AgentConnected {
				t.Errorf("%+v, want a running domain", s)
			}
			f.SetDomains()
			f.SendEvent()
		}
		if n := f.Dialed(); n != 1 {
			t.Errorf("connected %d times", n)
		}
	})
}

// Reconnecting the guest agent resets the backoff.
func TestAgentRestartResetsBackoff(t *testing.T) {
	fails := func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "QEMU guest agent is not responding"), 1 }
	for name, before := range map[string]func(*libvirttest.Fake){
		"after one that hung": func(f *libvirttest.Fake) { f.Mute = true },
		"after a long start":  func(f *libvirttest.Fake) { f.XML = libvirttest.XML("ns_vm", "disconnected") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := libvirttest.New("ns_vm")
				good := f.Guest
				before(f)
				_, latest := startWatcher(t, f)
				time.Sleep(10 * time.Minute)
				f.Set(func() { f.XML = libvirttest.XML("ns_vm", "disconnected") })
				f.SendEvent()
				time.Sleep(defaultAgent + lastRetry)
				f.Set(func() { f.XML, f.Mute, f.Guest = libvirttest.XML("ns_vm", "connected"), false, fails })
				f.SendEvent()
				time.Sleep(2 * defaultFast)
				f.Set(func() { f.Guest = good })
				time.Sleep(2 * defaultFast)
				if s := latest(); s.Domain.Agent != vmistatus.AgentConnected || len(s.Domain.Guest) != 1 {
					t.Errorf("%+v, want the agent's answer", s.Domain)
				}
			})
		})
	}
}

// The end of the grace period is published even if it falls between a publish and the next wait.
func TestGraceEndsUnseen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var published Snapshot
		w := NewWatcher(Config{Changed: func(s Snapshot) { published = s }})
		w.publish(Snapshot{State: Running, Domain: &vmistatus.Domain{GuestErr: errors.New("it fails")}})
		time.Sleep(defaultGrace - time.Millisecond)
		w.publish(w.latest)
		time.Sleep(2 * time.Millisecond)
		select {
		case <-w.graceEnd():
			w.publish(w.latest)
		case <-time.After(defaultSlow):
		}
		if published.Domain.Agent != vmistatus.AgentDisconnected {
			t.Errorf("agent %v, want it dropped", published.Domain.Agent)
		}
		if w.graceEnd() != nil {
			t.Error("graceEnd still fires after the drop was published")
		}
	})
}

// Bad replies do not cause a busy loop. An oversized one keeps the connection; a malformed one closes
// it and backs off.
func TestUnreadableAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		answer []byte
		stays  bool // the connection survives
		want   string
		least  int // minimum calls in ten minutes
	}{
		"too large":   {make([]byte, maxAgent), true, "is larger than", 5},
		"out of step": {append(libvirttest.U32(nil, maxList+1), make([]byte, 3*word*(maxList+1))...), false, "list of 2049", 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := libvirttest.New("ns_vm")
				f.Guest = func(bool) ([]byte, uint32) { return c.answer, statusOK }
				_, latest := startWatcher(t, f)
				s := latest()
				require.NoError(t, s.Err)
				require.NotNil(t, s.Domain)
				require.ErrorContains(t, s.Domain.GuestErr, c.want)

				time.Sleep(2 * defaultGrace)
				before := f.AgentCalls()
				connections := f.Dialed()
				time.Sleep(10 * time.Minute)
				n := f.AgentCalls() - before
				assert.GreaterOrEqual(t, n, c.least, "calls of the agent in ten minutes")
				assert.LessOrEqual(t, n, 15, "calls of the agent in ten minutes")
				n = f.Dialed() - connections
				assert.Equal(t, c.stays, n == 0, "connected %d times more", n)

				linkDown(f)
				time.Sleep(2 * debounce)
				assert.Equal(t, "down", latest().Domain.Interfaces[0].LinkState)
			})
		})
	}
}

// A guest can cause events, so event-triggered polls are rate-limited.
func TestEventsArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		_, latest := startWatcher(t, f)
		latest()
		before := f.AgentCalls()
		for range 600 {
			f.SendEvent()
			time.Sleep(100 * time.Millisecond)
		}
		latest()
		if n := f.AgentCalls() - before; n < 10 || n > 20 {
			t.Errorf("a minute of events caused %d calls", n)
		}
	})
}

// Addresses on bridges inside the guest do not count.
func TestHasAddress(t *testing.T) {
	nics := []vmistatus.NIC{{Name: "default", MAC: "02:00:00:00:00:0A"}}
	bridge := vmistatus.GuestInterface{Name: "docker0", MAC: "02:42:00:00:00:01", IPs: []string{"172.17.0.1"}}
	nic := func(ip string) vmistatus.GuestInterface {
		return vmistatus.GuestInterface{Name: "eth0", MAC: "02-00-00-00-00-0a", IPs: []string{ip}}
	}
	for name, c := range map[string]struct {
		domain vmistatus.Domain
		want   bool
	}{
		"a bridge alone":             {vmistatus.Domain{Interfaces: nics, Guest: []vmistatus.GuestInterface{nic("fe80::1"), bridge}}, false},
		"the NIC":                    {vmistatus.Domain{Interfaces: nics, Guest: []vmistatus.GuestInterface{bridge, nic("10.0.0.5")}}, true},
		"empty MACs":                 {vmistatus.Domain{Interfaces: []vmistatus.NIC{{Name: "default"}}, Guest: []vmistatus.GuestInterface{{Name: "sit0", IPs: []string{"10.0.0.5"}}}}, false},
		"SR-IOV with an unknown MAC": {vmistatus.Domain{HostDevices: []vmistatus.HostDevice{{Name: "sr"}}, Guest: []vmistatus.GuestInterface{nic("10.0.0.5")}}, true},
	} {
		if got := (Snapshot{Domain: &c.domain}).hasAddress(); got != c.want {
			t.Errorf("%s: hasAddress() = %t, want %t", name, got, c.want)
		}
	}
}

// A hung libvirt call times out and leaks no goroutine.
func TestHungLibvirt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		_, latest := startWatcher(t, f)
		latest()
		f.Set(func() { f.Silent = true })
		f.SendEvent()
		time.Sleep(debounce + defaultLimit + time.Second)
		s := latest()
		if s.Err == nil || len(s.Domain.Guest) != 1 {
			t.Errorf("%+v, want the error and the last answer", s)
		}
		f.Set(func() { f.Silent = false })
		time.Sleep(defaultLimit + lastRetry)
		if s := latest(); s.Err != nil {
			t.Errorf("%v, want a reconnect", s.Err)
		}
	})
}

// Neither a guest that never gets an address nor one whose agent times out is polled quickly forever.
func TestPollingBacksOff(t *testing.T) {
	for name, c := range map[string]struct {
		setup       func(*libvirttest.Fake)
		firstMinute int // most calls
	}{
		"no address": {func(f *libvirttest.Fake) { f.Addresses() }, 13},
		"timeout":    {func(f *libvirttest.Fake) { f.Mute, f.TimesOut = true, true }, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := libvirttest.New("ns_vm")
			c.setup(f)
			startWatcher(t, f)
			time.Sleep(time.Minute)
			if n := f.AgentCalls(); n > c.firstMinute {
				t.Errorf("%s: %d calls in the first minute", name, n)
			}
			time.Sleep(5 * time.Minute)
			before := f.AgentCalls()
			time.Sleep(10 * defaultSlow)
			if n := f.AgentCalls() - before; n < 9 || n > 11 {
				t.Errorf("%s: %d calls in ten slow intervals", name, n)
			}
			if f.Dialed() != 1 {
				t.Errorf("%s: reconnected, so libvirt was given no timeout for the call", name)
			}
		})
	}
}

func TestFrozenGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		w, latest := startWatcher(t, f)
		latest()
		w.SetFrozen(true)
		time.Sleep(time.Hour)
		s := latest()
		assert.Equal(t, Paused, s.State, "frozen")
		assert.Equal(t, vmistatus.AgentSilent, s.Domain.Agent, "frozen")
		assert.True(t, s.hasAddress(), "frozen")
		assert.Equal(t, 1, f.AgentCalls(), "frozen")
		w.SetFrozen(false)
		time.Sleep(2 * debounce)
		s = latest()
		assert.Equal(t, Running, s.State, "thawed")
		assert.Equal(t, vmistatus.AgentConnected, s.Domain.Agent, "thawed")
	})
}

// The warning must outlast the grace period, after which the guest's data is dropped.
func TestHugeGuestIsTruncatedOrExplained(t *testing.T) {
	for n, want := range map[int]string{20_000: "address-limit", 60_000: "too many interfaces or addresses"} {
		synctest.Test(t, func(t *testing.T) {
			ips := make([]string, n)
			for i := range ips {
				ips[i] = fmt.Sprintf("10.0.%d.%d", i>>8, i&255)
			}
			f := libvirttest.New("ns_vm")
			f.Addresses(ips...)
			_, latest := startWatcher(t, f)
			time.Sleep(defaultGrace + time.Second)
			if got := fmt.Sprint(vmistatus.Merge(vmistatus.Input{Domain: latest().Domain}).Warnings); !strings.Contains(got, want) {
				t.Errorf("%d addresses: got %s, want %q", n, got, want)
			}
		})
	}
}

func TestEveryNICsFirstAddressIsPolledFor(t *testing.T) {
	const none, leased = "fe80::2", "192.168.60.51"
	for _, pluggedAfter := range []time.Duration{0, time.Hour + time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := libvirttest.New("ns_vm")
			_, latest := startWatcher(t, f)
			time.Sleep(pluggedAfter)
			synctest.Wait()
			f.AddNIC(none)
			f.SendEvent()
			time.Sleep(20 * time.Second)
			f.AddNIC(leased)
			time.Sleep(2 * defaultFast)
			if got := fmt.Sprint(latest().Domain.Guest); !strings.Contains(got, leased) {
				t.Errorf("plugged after %s: the guest has %s, want %s", pluggedAfter, got, leased)
			}

			f.AddNIC(none) // as a trunk has
			time.Sleep(10 * time.Minute)
			before := f.AgentCalls()
			time.Sleep(10 * defaultSlow)
			if calls := f.AgentCalls() - before; calls > 11 {
				t.Errorf("a trunk causes %d calls in 10 slow intervals", calls)
			}
		})
	}
}

func TestATrunkLeavesTheRetriesOfAFailedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("ns_vm")
		f.AddNIC("fe80::2")
		_, latest := startWatcher(t, f)
		time.Sleep(time.Hour)
		f.Set(func() {
			f.Guest = func(bool) ([]byte, uint32) { return libvirttest.Failure(86, "QEMU guest agent is not connected"), 1 }
		})
		f.SendEvent()
		time.Sleep(2 * time.Second)
		if latest().Domain.GuestErr == nil {
			t.Fatal("the failure was not read")
		}
		f.AddNIC("fe80::2")
		time.Sleep(2 * defaultFast)
		if err := latest().Domain.GuestErr; err != nil {
			t.Errorf("the call was not retried: %v", err)
		}
	})
}
