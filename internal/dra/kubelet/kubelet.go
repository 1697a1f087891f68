// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes"
	"k8s.io/dynamic-resource-allocation/api/metadata/v1alpha1"
	"k8s.io/dynamic-resource-allocation/api/metadata/v1beta1"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	"k8s.io/dynamic-resource-allocation/resourceslice"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/wake"
)

// Config configures a Registration.
type Config struct {
	Driver string
	Node   string
	Dir    string // usually /var/lib/kubelet
	CDIDir string // if it exists, containers get device metadata files
	Boot   string // boot ID; defaults to the current one
	Client kubernetes.Interface
	Plugin kubeletplugin.DRAPlugin

	Interval    time.Duration // between two attempts
	Timeout     time.Duration // of one attempt
	MaxAttempts int           // after this many, the driver is degraded and retries every Slow
	Slow        time.Duration // default: 30 s
	Check       time.Duration // interval for checking the sockets; default: 10 s

	// Report receives status changes. It must not block.
	Report func(Status)
}

const (
	slow  = 30 * time.Second
	check = 10 * time.Second
	// republishDelay schedules a second publication after registering. A starting kubelet deletes the
	// slices, and a helper that notices late would wait 30 s.
	republishDelay = 2 * time.Second
)

// Status is the state of a registration.
type Status struct {
	Registered bool
	Degraded   bool // MaxAttempts failed since it was last registered
	Attempts   int  // since it was last registered
	Err        error
}

// Registration registers one driver. Publish may be called at any time, by one goroutine.
type Registration struct {
	cfg Config
	log *slog.Logger

	mu        sync.Mutex
	helper    *kubeletplugin.Helper // nil while unregistered
	resources *resourceslice.DriverResources
}

// New returns a Registration that does nothing until Run.
func New(cfg Config, log *slog.Logger) *Registration {
	if cfg.Boot == "" {
		cfg.Boot = journal.BootID()
	}
	cfg.Slow = cmp.Or(cfg.Slow, slow)
	cfg.Check = cmp.Or(cfg.Check, check)
	if cfg.Report == nil {
		cfg.Report = func(Status) {}
	}
	return &Registration{cfg: cfg, log: log.With("driver", cfg.Driver)}
}

func (r *Registration) registryDir() string { return filepath.Join(r.cfg.Dir, "plugins_registry") }

func (r *Registration) pluginDir() string {
	return filepath.Join(r.cfg.Dir, "plugins", r.cfg.Driver)
}

// socketName differs between boots. The kubelet backs off for up to two minutes on the path of a
// socket that a reboot left behind, even after a new socket replaces it. The suffix is short
// because the longest driver name must still fit in a socket address.
func (r *Registration) socketName() string {
	return fmt.Sprintf("%s_%.3s.sock", r.cfg.Driver, r.cfg.Boot)
}

// removeStaleSockets removes the driver's registration sockets of other boots and versions.
func (r *Registration) removeStaleSockets() error {
	entries, err := os.ReadDir(r.registryDir())
	if err != nil {
		return fmt.Errorf("find the kubelet's plugin registry (check networkDriver.kubeletDir): %w", err)
	}
	for _, e := range entries {
		if name := e.Name(); name == r.cfg.Driver+"-reg.sock" || strings.HasPrefix(name, r.cfg.Driver+"_") { // no driver name has an underscore
			err = errors.Join(err, os.Remove(filepath.Join(r.registryDir(), name)))
		}
	}
	return err
}

func (r *Registration) sockets() []string {
	return []string{
		filepath.Join(r.registryDir(), r.socketName()),
		filepath.Join(r.pluginDir(), "dra.sock"),
	}
}

// Run keeps the driver registered until ctx ends.
func (r *Registration) Run(ctx context.Context) error {
	attempts := 0
	for ctx.Err() == nil {
		attempts++
		registered, err := r.attempt(ctx, attempts)
		if ctx.Err() != nil {
			break
		}
		if registered {
			attempts = 1
		}
		degraded := attempts >= r.cfg.MaxAttempts
		r.cfg.Report(Status{Degraded: degraded, Attempts: attempts, Err: err})
		pause := r.cfg.Interval
		if degraded {
			pause = r.cfg.Slow
		}
		r.log.Warn("the DRA network driver is not registered with the kubelet; retrying (if this persists, check networkDriver.kubeletDir)",
			"attempts", attempts, "next", pause, "error", err)
		wake.Pause(ctx, pause)
	}
	return nil //nolint:nilerr // the attempts' errors were reported
}

// attempt creates the sockets and serves them until the registration fails or is lost.
func (r *Registration) attempt(ctx context.Context, attempt int) (registered bool, err error) {
	const mode = 0o750
	if err := os.MkdirAll(r.pluginDir(), mode); err != nil {
		return false, err
	}
	// Check first: the helper leaks its first socket if it cannot create the second.
	if err := r.removeStaleSockets(); err != nil {
		return false, err
	}
	statuses := make(chan *registerapi.RegistrationStatus)
	// Calls in progress end with the sockets, not with ctx.
	stopped, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	helper, err := r.start(stopped, statuses)
	if err != nil {
		return false, fmt.Errorf("listen for the kubelet: %w", err)
	}
	defer helper.Stop()
	defer r.withdraw()
	var publishing sync.WaitGroup
	defer publishing.Wait()
	defer stop() // must run before the waits above
	return r.monitor(ctx, helper, statuses, attempt, &publishing)
}

func (r *Registration) start(serving context.Context, statuses chan<- *registerapi.RegistrationStatus) (*kubeletplugin.Helper, error) {
	listen := func(ctx context.Context, call any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		answer, err := handler(ctx, call)
		if status, ok := call.(*registerapi.RegistrationStatus); ok {
			select {
			case statuses <- status:
			case <-ctx.Done():
			case <-serving.Done():
			}
		}
		return answer, err
	}
	_, cdiErr := os.Stat(r.cfg.CDIDir)
	return kubeletplugin.Start(serving, r.cfg.Plugin,
		kubeletplugin.DriverName(r.cfg.Driver),
		kubeletplugin.KubeClient(r.cfg.Client),
		kubeletplugin.NodeName(r.cfg.Node),
		kubeletplugin.RegistrarDirectoryPath(r.registryDir()),
		kubeletplugin.RegistrarSocketFilename(r.socketName()),
		kubeletplugin.PluginDataDirectoryPath(r.pluginDir()),
		// The default lock could queue a call behind a slow one, past the kubelet's timeout.
		kubeletplugin.Serialize(false),
		kubeletplugin.CDIDirectory(r.cfg.CDIDir),
		// Consumers such as KubeVirt read the first version they know.
		kubeletplugin.EnableDeviceMetadata(cdiErr == nil, []schema.GroupVersion{v1beta1.SchemeGroupVersion, v1alpha1.SchemeGroupVersion}),
		kubeletplugin.GRPCInterceptor(listen),
	)
}

// monitor waits for the kubelet's confirmation, then watches the sockets.
func (r *Registration) monitor(
	ctx context.Context, helper *kubeletplugin.Helper, statuses <-chan *registerapi.RegistrationStatus, attempt int, publishing *sync.WaitGroup,
) (registered bool, err error) {
	made, err := r.statSockets()
	if err != nil {
		return false, err
	}

	timeout := time.NewTimer(r.cfg.Timeout)
	defer timeout.Stop()
	ticker := time.NewTicker(r.cfg.Check)
	defer ticker.Stop()
	var settled <-chan time.Time

	for {
		select {
		case <-ctx.Done():
			return registered, nil
		case status := <-statuses:
			if !status.PluginRegistered {
				return registered, fmt.Errorf("kubelet rejected the driver: %s", status.Error)
			}
			registered = true
			timeout.Stop()
			r.log.Info("registered the driver with the kubelet", "attempts", attempt)
			r.cfg.Report(Status{Registered: true, Attempts: attempt})
			// The first publication blocks until the API server is reachable.
			publishing.Go(func() { r.publishBy(ctx, helper) })
			settled = time.After(republishDelay)
		case <-settled:
			publishing.Go(func() { r.publishBy(ctx, helper) })
		case <-timeout.C:
			return false, fmt.Errorf("kubelet did not connect within %s", r.cfg.Timeout)
		case <-ticker.C:
			now, err := r.statSockets()
			if err != nil {
				return registered, err
			}
			for i := range made {
				if !os.SameFile(made[i], now[i]) {
					return registered, fmt.Errorf("socket %s was replaced", r.sockets()[i])
				}
			}
		}
	}
}

func (r *Registration) statSockets() (all []fs.FileInfo, err error) {
	for _, path := range r.sockets() {
		info, err := os.Lstat(path)
		if err != nil {
			return nil, fmt.Errorf("check plugin socket: %w", err)
		}
		all = append(all, info)
	}
	return all, nil
}

// Publish sets the resources to publish while registered. The caller must not modify them afterwards.
func (r *Registration) Publish(ctx context.Context, resources resourceslice.DriverResources) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resources = &resources
	if r.helper == nil {
		return nil
	}
	return r.helper.PublishResources(ctx, resources)
}

func (r *Registration) publishBy(ctx context.Context, helper *kubeletplugin.Helper) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.helper = helper
	if r.resources == nil {
		return
	}
	if err := helper.PublishResources(ctx, *r.resources); err != nil && !errors.Is(err, context.Canceled) {
		r.log.Warn("cannot publish ResourceSlices", "error", err)
	}
}

func (r *Registration) withdraw() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.helper = nil
}
