// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/version"
	fakediscovery "k8s.io/client-go/discovery/fake"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/device/devicetest"
	"github.com/weftnet/weft/internal/dra/driver"
	"github.com/weftnet/weft/internal/dra/kubelet"
	"github.com/weftnet/weft/internal/dra/kubelet/kubelettest"
	"github.com/weftnet/weft/internal/dra/publish"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/eventually"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("k8s.io/klog/v2.(*flushDaemon).run.func1"))
}

// manager publishes the configured number of fake devices.
type manager struct {
	device.Manager // the rest is not called

	mu    sync.Mutex
	count int
	wake  chan struct{}
}

func (m *manager) Type() device.ManagerType { return device.Dummy }

func (m *manager) configure(c v2alpha1.DeviceManagerConfigs) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count = 0
	if c.Dummy != nil && c.Dummy.Enabled {
		m.count = c.Dummy.Count
	}
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *manager) Run(ctx context.Context, publish func([]device.Device)) error {
	for {
		m.mu.Lock()
		devices := []device.Device{}
		for i := range m.count {
			devices = append(devices, devicetest.Device{ID: fmt.Sprint("dummy", i), Kind: device.Dummy})
		}
		m.mu.Unlock()
		publish(devices)
		select {
		case <-m.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// plugin is never asked to prepare anything here.
type plugin struct{ kubeletplugin.DRAPlugin }

func (plugin) HandleError(context.Context, error, string) {}

type rig struct {
	t       *testing.T
	kubelet *kubelettest.Kubelet
	client  *kubelettest.Clientset
	dir     string
	driver  *driver.Driver
	store   *state.Store
	stop    func()

	mu         sync.Mutex
	conditions []metav1.Condition
	statusErr  error
	recover    error
	recovered  int
	elsewhere  error
	gone       bool // the claim on dummy1 under another pool was deleted
	asked      int  // number of polls for that claim
}

const node = "n1"

func start(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.run()
	return r
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{
		t:       t,
		kubelet: kubelettest.Start(t),
		dir:     t.TempDir(),
		client:  kubelettest.API(node),
	}
	r.version("37")
	return r
}

func (r *rig) version(minor string) {
	r.client.Discovery().(*fakediscovery.FakeDiscovery).FakedServerVersion = &version.Info{Major: "1", Minor: minor, GitVersion: "v1." + minor}
}

// create makes a driver on the existing state directory.
func (r *rig) create() {
	r.t.Helper()
	store, err := state.New(slog.New(slog.DiscardHandler), device.Dummy)
	if err != nil {
		r.t.Fatal(err)
	}
	r.store = store
	r.driver = driver.New(driver.Config{
		Node:        node,
		StateDir:    r.dir,
		KubeletDir:  r.kubelet.Dir(),
		Client:      r.client,
		Store:       store,
		Allocations: r,
		Agent:       r,
		Log:         slog.New(slog.DiscardHandler),
	})
}

// run creates and starts a driver.
func (r *rig) run() {
	r.t.Helper()
	r.create()
	m := &manager{wake: make(chan struct{}, 1)}
	r.driver.Connect([]driver.Kind{{Manager: m, Configure: m.configure}}, r, r)

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- r.driver.Run(ctx) }()
	var once sync.Once
	r.stop = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				r.t.Error(err)
			}
		})
	}
	r.t.Cleanup(r.stop)
}

func (r *rig) Plugin(string) kubeletplugin.DRAPlugin { return plugin{} }
func (r *rig) Published(publish.Outcome)             {}
func (r *rig) Registered(kubelet.Status)             {}

func (r *rig) Recover(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recovered++
	if r.recover == nil {
		r.store.Restored()
	}
	return r.recover
}

func (r *rig) ForeignAllocations(context.Context, string) (map[string]string, driver.Recheck, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return map[string]string{"dummy1": "old"}, r.still, r.elsewhere
}

func (r *rig) SetStatus(_ context.Context, _ *v2alpha1.CiliumNetworkDriverNodeConfig, conditions []metav1.Condition) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.statusErr == nil {
		r.conditions = conditions
	}
	return r.statusErr
}

// config returns a configuration with count dummy devices.
func config(generation int64, driverName string, count int, pools ...string) *v2alpha1.CiliumNetworkDriverNodeConfig {
	c := &v2alpha1.CiliumNetworkDriverNodeConfig{
		Name: node, UID: types.UID("config"), Generation: generation,
		Spec: v2alpha1.CiliumNetworkDriverNodeConfigSpec{
			DriverName:           driverName,
			DeviceManagerConfigs: &v2alpha1.DeviceManagerConfigs{Dummy: &v2alpha1.DummyConfig{Enabled: true, Count: count}},
		},
	}
	for _, name := range pools {
		c.Spec.Pools = append(c.Spec.Pools, v2alpha1.DevicePool{Name: name, Filter: &v2alpha1.DeviceFilter{}})
	}
	return c
}

// waitFor polls got until want accepts the value.
func waitFor[T any](t *testing.T, what string, got func() T, want func(T) bool) {
	t.Helper()
	eventually.NoError(t, what, func() error {
		if v := got(); !want(v) {
			return fmt.Errorf("got %v", v)
		}
		return nil
	})
}

// offered waits until the API has these devices of these pools: "driver n1/pool: dummy0".
func (r *rig) offered(want ...string) {
	r.t.Helper()
	waitFor(r.t, "the published devices", func() (all []string) {
		list, err := r.client.ResourceV1().ResourceSlices().List(r.t.Context(), metav1.ListOptions{})
		if err != nil {
			r.t.Fatal(err)
		}
		for _, s := range list.Items {
			var names []string
			for _, d := range s.Spec.Devices {
				names = append(names, d.Name)
			}
			all = append(all, strings.TrimSpace(s.Spec.Driver+" "+s.Spec.Pool.Name+": "+strings.Join(names, " ")))
		}
		slices.Sort(all)
		return all
	}, func(got []string) bool { return slices.Equal(got, want) })
}

// condition waits until a condition has a status and reason and its message holds a text.
func (r *rig) condition(kind string, status metav1.ConditionStatus, reason, text string) {
	r.t.Helper()
	waitFor(r.t, "condition "+kind, func() metav1.Condition {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, c := range r.conditions {
			if c.Type == kind {
				return c
			}
		}
		return metav1.Condition{}
	}, func(c metav1.Condition) bool {
		return c.Status == status && c.Reason == reason && strings.Contains(c.Message, text)
	})
}
