// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/device/devicetest"
	"github.com/weftnet/weft/internal/dra/driver"
	"github.com/weftnet/weft/internal/eventually"
)

// Configuration changes apply without a restart.
func TestLiveConfiguration(t *testing.T) {
	t.Parallel()
	r := start(t)
	waitFor(t, "recovered", r.recoveries, func(n int) bool { return n == 1 })
	r.kubelet.WaitFor() // not registered without a configuration
	r.driver.Configure(config(1, "", 3, "fast"))
	r.kubelet.WaitFor(v2alpha1.DefaultDriverName)
	// dummy1 is allocated under a previous driver's pool.
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
	r.condition("Accepted", metav1.ConditionTrue, "Valid", "")
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")

	r.driver.Configure(config(2, "", 4, "fast", "slow"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2 dummy3", "networkdriver.cilium.io n1/slow:")
	r.condition("Ready", metav1.ConditionFalse, "Devices", "dummy0")

	// Use another pool, because the fake client does not separate two drivers' slices.
	r.driver.Configure(config(3, "other.example.com", 1, "third"))
	r.kubelet.WaitFor("other.example.com")
	waitFor(t, "slices", r.drivers, func(d []string) bool { return slices.Contains(d, "other.example.com") })

	r.driver.Configure(nil)
	waitFor(t, "offered", r.drivers, func(d []string) bool { return !slices.Contains(d, "other.example.com") })
	r.kubelet.WaitFor("other.example.com") // stays registered for Unprepare
}

func TestReadyNamesAnEmptyPoolUntilItHasDevices(t *testing.T) {
	t.Parallel()
	r := start(t)
	empty := config(1, "", 3, "fast")
	empty.Spec.Pools[0].Filter.DeviceManagers = []string{"sr-iov"}

	r.driver.Configure(empty)
	r.condition("Ready", metav1.ConditionTrue, "Ready", "pool fast has no device")

	r.driver.Configure(config(2, "", 3, "fast"))
	r.condition("Ready", metav1.ConditionTrue, "Ready", "devices are published")
}

func (r *rig) still(context.Context) (map[string]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	if r.gone {
		return nil, nil
	}
	return map[string]string{"dummy1": "old"}, nil
}

// A device allocated under another pool is published once that claim is deleted.
func TestForeignAllocationEnds(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.driver.Configure(config(1, "", 3, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
	r.mu.Lock()
	r.gone = true
	r.mu.Unlock()
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy1 dummy2")
}

// The API server is not polled for a claim that is known to be prepared.
func TestElsewhereAndPrepared(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.run()
	held := device.Allocation{DeviceName: "dummy1", Manager: device.Dummy, Pool: "old", ClaimUID: "c", PreparedDevice: devicetest.Device{ID: "dummy1"}}
	r.store.Put(held)
	r.driver.Configure(config(1, "", 3, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
	for range 3 {
		r.store.Remove(r.row(v2alpha1.DefaultDriverName))
		r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
	}
	r.mu.Lock()
	asked := r.asked
	r.gone = true
	r.mu.Unlock()
	if asked > 0 {
		t.Errorf("called %d times", asked)
	}
	r.store.Remove(held.Key())
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy1 dummy2")
}

func (r *rig) recoveries() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recovered
}

// drivers returns the driver names that have slices.
func (r *rig) drivers() (names []string) {
	list, err := r.client.ResourceV1().ResourceSlices().List(r.t.Context(), metav1.ListOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, s := range list.Items {
		names = append(names, s.Spec.Driver)
	}
	return names
}

// The last valid configuration stays active, also after a restart.
func TestInvalidConfiguration(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.driver.Configure(config(1, "", 1, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0")
	invalid := config(2, "", 1, "fast", "fast")
	r.driver.Configure(invalid)
	r.condition("Accepted", metav1.ConditionFalse, "Invalid", `spec.pools[1]`)
	r.offered("networkdriver.cilium.io n1/fast: dummy0")

	r.stop()
	r.kubelet.WaitFor()
	r.kubelet.Restart()
	for _, slice := range r.slices() {
		if err := r.client.ResourceV1().ResourceSlices().Delete(t.Context(), slice, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	r.run()
	r.driver.Configure(invalid)
	r.offered("networkdriver.cilium.io n1/fast: dummy0")
	r.condition("Accepted", metav1.ConditionFalse, "Invalid", `spec.pools[1]`)

	// Deleted is not the same as invalid.
	r.driver.Configure(nil)
	r.offered()
	waitFor(t, "file", func() error {
		_, err := os.Stat(filepath.Join(r.dir, "networkdriver.json"))
		return err
	}, func(err error) bool { return errors.Is(err, os.ErrNotExist) })
}

func (r *rig) slices() (names []string) {
	list, err := r.client.ResourceV1().ResourceSlices().List(r.t.Context(), metav1.ListOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, s := range list.Items {
		names = append(names, s.Name)
	}
	return names
}

// A truncated checkpoint is ignored.
func TestTornFile(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if err := os.WriteFile(filepath.Join(r.dir, "networkdriver.json"), []byte(`{"pools":[{`), 0o600); err != nil {
		t.Fatal(err)
	}
	r.run()
	waitFor(t, "recovered", r.recoveries, func(n int) bool { return n == 1 })
	r.driver.Configure(config(1, "", 1, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0")
}

// Registration waits for recovery.
func TestRecoveryFirst(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.recover = errors.New("the API server is down")
	r.run()
	r.driver.Configure(config(1, "", 1, "fast"))
	r.condition("Ready", metav1.ConditionFalse, "Recovering", "the API server is down")
	r.kubelet.WaitFor()
	r.mu.Lock()
	r.recover = nil
	r.mu.Unlock()
	r.kubelet.WaitFor(v2alpha1.DefaultDriverName)
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
}

// Prepared claims keep the driver registered even without a configuration.
func TestAllocationsWithoutConfiguration(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.recover = errors.New("not yet")
	r.run()
	waitFor(t, "recovered", r.recoveries, func(n int) bool { return n >= 1 })
	r.store.Put(device.Allocation{DeviceName: "dummy0", Manager: device.Dummy, Pool: "fast", ClaimUID: "c", PreparedDevice: devicetest.Device{ID: "dummy0"}})
	r.driver.Configure(nil)
	r.mu.Lock()
	r.recover = nil
	r.mu.Unlock()
	r.kubelet.WaitFor(v2alpha1.DefaultDriverName)
	r.offered()
}

func TestProblemsShow(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.driver.Configure(config(1, "", 1, "fast"))
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
	r.driver.Report("PF ens1f0", errors.New("it can have 7 VFs, not 9"))
	r.condition("Ready", metav1.ConditionFalse, "Devices", "PF ens1f0: it can have 7 VFs, not 9")
	r.driver.Report("PF ens1f0", nil)
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
}

// A failed status write is retried.
func TestStatusRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.statusErr = errors.New("forbidden")
	r.run()
	r.driver.Configure(config(1, "", 1, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0")
	r.mu.Lock()
	r.statusErr = nil
	r.mu.Unlock()
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
}

func TestRefusedByKubelet(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.kubelet.Refuse("another driver has that name")
	r.run()
	r.driver.Configure(config(1, "", 1, "fast"))
	r.condition("Ready", metav1.ConditionFalse, "NotRegistered", "another driver has that name")
	r.offered()
	r.kubelet.Refuse("")
	r.offered("networkdriver.cilium.io n1/fast: dummy0")
}

// An unsupported Kubernetes version disables only the driver.
func TestOldKubernetes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.version("33+")
	r.run()
	r.driver.Configure(config(1, "", 1, "fast"))
	r.stop()
	if r.recovered != 0 {
		t.Error("the driver ran on an unsupported Kubernetes version")
	}
	r.kubelet.WaitFor()
}

// row adds an allocation under a driver name.
func (r *rig) row(driver string) (key device.Key) {
	a := device.Allocation{
		DeviceName:     "dummy0",
		Manager:        device.Dummy,
		Pool:           "fast",
		ClaimUID:       "c",
		Driver:         driver,
		PreparedDevice: devicetest.Device{ID: "dummy0"},
	}
	r.store.Put(a)
	return a.Key()
}

// A former driver name stays registered, without devices, until its claims are unprepared.
func TestDriverNameChanged(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.driver.Configure(config(1, "a.example.com", 3, "fast"))
	r.kubelet.WaitFor("a.example.com")
	key := r.row("a.example.com")
	r.driver.Configure(config(2, "b.example.com", 3, "third"))
	r.kubelet.WaitFor("a.example.com", "b.example.com")
	waitFor(t, "drivers that offer", r.drivers, func(d []string) bool { return slices.Equal(d, []string{"b.example.com"}) })
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")

	// Change back while claims exist.
	r.driver.Configure(config(3, "a.example.com", 3, "fourth"))
	r.kubelet.WaitFor("a.example.com")
	waitFor(t, "drivers that offer", r.drivers, func(d []string) bool { return slices.Equal(d, []string{"a.example.com"}) })
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
	r.driver.Configure(config(4, "b.example.com", 3, "fifth"))
	r.kubelet.WaitFor("a.example.com", "b.example.com")

	r.store.Remove(key)
	r.kubelet.WaitFor("b.example.com")
}

// The driver name is recovered from allocations.
func TestDriverNameOfRecords(t *testing.T) {
	t.Parallel()
	for name, latest := range map[string]*v2alpha1.CiliumNetworkDriverNodeConfig{
		"no configuration":  nil,
		"of another driver": config(1, "b.example.com", 3, "fast"),
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.recover = errors.New("not yet")
			r.run()
			waitFor(t, "recovered", r.recoveries, func(n int) bool { return n >= 1 })
			key := r.row("a.example.com")
			r.driver.Configure(latest)
			r.mu.Lock()
			r.recover = nil
			r.mu.Unlock()
			if latest == nil {
				r.kubelet.WaitFor("a.example.com")
				return
			}
			r.kubelet.WaitFor("a.example.com", "b.example.com")
			r.store.Remove(key)
			r.kubelet.WaitFor("b.example.com")
		})
	}
}

// Ready is false while nothing can be published.
func TestNothingOfferedShows(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.elsewhere = errors.New("resourceclaims is forbidden")
	r.run()
	r.driver.Configure(config(1, "", 3, "fast"))
	r.condition("Ready", metav1.ConditionFalse, "Devices", "resourceclaims is forbidden")
	r.mu.Lock()
	r.elsewhere = nil
	r.mu.Unlock()
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
}

// Ready shows the API server's error until it accepts the slices.
func TestRefusedSlicesShow(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var refuse atomic.Bool
	refuse.Store(true)
	r.client.PrependReactor("create", "resourceslices", func(clienttesting.Action) (bool, runtime.Object, error) {
		if refuse.Load() {
			return true, nil, errors.New("admission says no")
		}
		return false, nil, nil
	})
	r.run()
	r.driver.Configure(config(1, "", 3, "fast"))
	r.condition("Ready", metav1.ConditionFalse, "Devices", "is missing 2 of 2 devices, including n1/fast/dummy0")
	r.condition("Ready", metav1.ConditionFalse, "Devices", "admission says no")
	refuse.Store(false)
	r.condition("Ready", metav1.ConditionTrue, "Ready", "")
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
}

// An allocation that appears late registers its driver name again.
func TestLateAllocations(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.driver.Configure(config(1, "b.example.com", 3, "fast"))
	r.offered("b.example.com n1/fast: dummy0 dummy2")
	key := r.row("a.example.com")
	r.kubelet.WaitFor("a.example.com", "b.example.com")
	r.store.Remove(key)
	r.kubelet.WaitFor("b.example.com")
}

// A failed checkpoint is retried.
func TestCheckpointRetries(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	kept := filepath.Join(r.dir, "networkdriver.json")
	if err := os.Mkdir(kept, 0o700); err != nil {
		t.Fatal(err)
	}
	r.run()
	r.driver.Configure(config(1, "", 3, "fast"))
	r.offered("networkdriver.cilium.io n1/fast: dummy0 dummy2")
	if err := os.Remove(kept); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "file", func() error {
		_, err := os.Stat(kept)
		return err
	}, func(err error) bool { return err == nil })
}

func TestPanicEndsTheDriver(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.create()
	panicAfterRecovery := func(v2alpha1.DeviceManagerConfigs) {
		if r.recoveries() > 0 {
			panic("bug")
		}
	}
	r.driver.Connect([]driver.Kind{{Manager: &manager{}, Configure: panicAfterRecovery}}, r, r)

	eventually.Panics(t, r.driver.Run)
}
