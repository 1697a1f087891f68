// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
)

// Reporter watches the VMIs of one node.
type Reporter struct {
	cfg    Config
	client rest.Interface
	params runtime.ParameterCodec
	dial   func(pod string) func(context.Context) (net.Conn, error) // returns a libvirt dialer for a pod UID
	queue  workqueue.TypedRateLimitingInterface[string]

	rewatchDelay time.Duration // before a watch is restarted; tests shorten it

	mu         sync.Mutex
	store      cache.Store // nil before anything was listed
	vms        map[string]*trackedVM
	byPod      map[string]string // VMI key by pod UID
	lastLogged string            // suppresses repeated warnings
}

// trackedVM is the state of one VMI in one launcher pod. Reporter.mu guards its fields.
type trackedVM struct {
	uid, pod string // UIDs
	stop     context.CancelFunc
	watcher  *source.Watcher
	snapshot source.Snapshot
	differs  bool
	writes   writeLimiter
}

// New returns a Reporter. It makes no requests until Run is called.
func New(cfg Config) (*Reporter, error) {
	client, scheme, err := newClient(cfg.Conn)
	if err != nil {
		return nil, fmt.Errorf("make a client for virtual machines: %w", err)
	}
	processes := source.NewProcesses(cfg.Proc)
	return &Reporter{
		cfg: cfg, client: client, params: runtime.NewParameterCodec(scheme),
		dial: func(pod string) func(context.Context) (net.Conn, error) {
			return source.Launcher{Processes: processes, Pod: pod}.Dial
		},
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, 5*time.Minute)),
		vms:   map[string]*trackedVM{}, byPod: map[string]string{}, rewatchDelay: retry,
	}, nil
}

func (r *Reporter) String() string { return "virtual machines" }

// workers is the number of concurrent reconciles. Each VM's watcher has its own goroutine.
const workers = 4

// Run reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) error {
	var parts, machines sync.WaitGroup
	parts.Go(func() { r.follow(ctx) })
	for range workers {
		parts.Go(func() { r.work(ctx, &machines) })
	}
	<-ctx.Done()
	r.queue.ShutDown()
	parts.Wait()
	machines.Wait()
	return nil
}

func (r *Reporter) work(ctx context.Context, machines *sync.WaitGroup) {
	for {
		key, stopped := r.queue.Get()
		if stopped {
			return
		}
		if err := r.reconcile(ctx, key, machines); err != nil {
			r.log(ctx, "write VMI interfaces", fmt.Errorf("%s: %w", key, err))
			r.queue.AddRateLimited(key)
		} else {
			r.queue.Forget(key)
		}
		r.queue.Done(key)
	}
}

// log warns about err, and logs an immediate repeat at debug level.
func (r *Reporter) log(ctx context.Context, what string, err error) {
	if ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	known := r.lastLogged == err.Error()
	r.lastLogged = err.Error()
	r.mu.Unlock()
	level := slog.LevelWarn
	if known {
		level = slog.LevelDebug
	}
	r.cfg.Log.Log(ctx, level, "API request for VMIs failed; retrying", "what", what, "error", err)
}

// PodChanged reconciles the VMI that runs in the pod, if any.
func (r *Reporter) PodChanged(uid string) {
	r.mu.Lock()
	key, ok := r.byPod[uid]
	r.mu.Unlock()
	if ok {
		r.queue.Add(key)
	}
}

// get returns the cached VMI, or nil.
func (r *Reporter) get(key string) *v1.VirtualMachineInstance {
	r.mu.Lock()
	store := r.store
	r.mu.Unlock()
	if store == nil {
		return nil
	}
	obj, ok, err := store.GetByKey(key)
	if err != nil || !ok {
		return nil
	}
	vmi, _ := obj.(*v1.VirtualMachineInstance)
	return vmi
}

// reconcile starts or stops the VMI's watcher, then merges and writes its interfaces.
func (r *Reporter) reconcile(ctx context.Context, key string, machines *sync.WaitGroup) error {
	vmi := r.get(key)
	pod, ok := Pod{}, false
	if vmi != nil && !vmi.IsFinal() {
		pod, ok = r.launcher(vmi)
	}
	w := r.track(ctx, key, vmi, pod, ok, machines)
	if w == nil {
		r.awaitPod(key, vmi)
		return nil
	}
	return r.report(ctx, key, vmi, pod, w)
}

// awaitPod arranges a reconcile for when the VMI's pod appears. At startup the VMI cache can sync
// before the pod cache.
func (r *Reporter) awaitPod(key string, vmi *v1.VirtualMachineInstance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byPod, func(_, of string) bool { return of == key })
	if vmi == nil || vmi.IsFinal() {
		return
	}
	for uid, node := range vmi.Status.ActivePods {
		if node == r.cfg.Node {
			r.byPod[string(uid)] = key
		}
	}
	r.queue.AddAfter(key, crdPollInterval) // in case the pod appeared before it was registered
}

// launcher returns the VMI's running pod on this node. After migrating away and back there can be
// several. Pods in other namespaces are ignored, so that a forged activePods cannot expose another
// tenant's VM.
func (r *Reporter) launcher(vmi *v1.VirtualMachineInstance) (Pod, bool) {
	var found []Pod
	for uid, node := range vmi.Status.ActivePods {
		if node != r.cfg.Node {
			continue
		}
		if p, ok := r.cfg.Pods(string(uid)); ok && !p.Ended && p.Namespace == vmi.Namespace {
			found = append(found, p)
		}
	}
	if len(found) == 0 {
		return Pod{}, false
	}
	return slices.MinFunc(found, func(a, b Pod) int {
		if a.Ending != b.Ending {
			if b.Ending {
				return -1
			}
			return 1
		}
		return strings.Compare(a.UID, b.UID)
	}), true
}

// track returns the VMI's state. A new VMI UID or pod gets fresh state and a new watcher.
func (r *Reporter) track(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, pod Pod, run bool, machines *sync.WaitGroup) *trackedVM {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.vms[key]
	if w != nil && run && w.uid == string(vmi.UID) && w.pod == pod.UID {
		return w
	}
	if w != nil {
		w.stop()
		delete(r.vms, key)
		delete(r.byPod, w.pod)
	}
	if !run {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	n := &trackedVM{uid: string(vmi.UID), pod: pod.UID, stop: cancel, writes: newWriteLimiter()}
	n.watcher = source.NewWatcher(source.Config{
		Dial: r.dial(pod.UID), URIs: uris(), Domain: domainOf(vmi),
		Changed: func(s source.Snapshot) {
			r.mu.Lock()
			n.snapshot = s
			r.mu.Unlock()
			r.queue.Add(key)
		},
		Times: r.cfg.Times, Log: r.cfg.Log,
	})
	r.vms[key], r.byPod[pod.UID] = n, key
	machines.Go(func() {
		_ = n.watcher.Run(ctx) // always nil
	})
	return n
}

// uris lists libvirt's URIs in non-root and root launchers.
func uris() []string { return []string{"qemu:///session", "qemu:///system"} }

// domainOf is the name that KubeVirt gives a domain.
func domainOf(vmi *v1.VirtualMachineInstance) string { return vmi.Namespace + "_" + vmi.Name }

// VMIs lists the node's VMIs, sorted by namespace and name.
func (r *Reporter) VMIs() []snapshot.Machine {
	r.mu.Lock()
	store := r.store
	r.mu.Unlock()
	if store == nil {
		return nil
	}
	keys := store.ListKeys()
	slices.Sort(keys)
	all := make([]snapshot.Machine, 0, len(keys))
	for _, key := range keys {
		if vmi := r.get(key); vmi != nil {
			all = append(all, r.shown(key, vmi))
		}
	}
	return all
}

func (r *Reporter) shown(key string, vmi *v1.VirtualMachineInstance) snapshot.Machine {
	id := snapshot.Machine{Namespace: vmi.Namespace, Name: vmi.Name, UID: string(vmi.UID)}
	r.mu.Lock()
	var s source.Snapshot
	if w := r.vms[key]; w != nil {
		s, id.Written = asMigrating(vmi, w.snapshot), w.writes.at
	}
	r.mu.Unlock()
	pod, ok := r.launcher(vmi)
	if ok {
		id.Pod = pod.Name
	}
	m, _ := snapshot.Compute(id, r.input(vmi, pod), s)
	switch {
	case s.Domain == nil && s.Err == nil && !ok:
		m.Fault = "no pod of the machine runs on this node, as far as the API server said"
	case s.Domain == nil && s.Err == nil:
		m.Fault = "libvirt was not asked yet"
	}
	if s.Domain == nil {
		m.Differs = []string{}
	}
	return m
}

// Differing counts the machines whose status is not what it should be, and all.
func (r *Reporter) Differing() (differ, all int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, w := range r.vms {
		if w.differs {
			differ++
		}
	}
	return differ, len(r.vms)
}
