// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Reporter watches the VMIs of one node.
type Reporter struct {
	cfg     Config
	vmis    *watch.Cache[*v1.VirtualMachineInstance, v1.VirtualMachineInstance]
	reports *watch.Cache[*v1alpha1.VMINetworkReport, v1alpha1.VMINetworkReport]
	dial    func(pod string) func(context.Context) (net.Conn, error) // returns a libvirt dialer for a pod UID
	queue   workqueue.TypedRateLimitingInterface[string]

	processes    *source.Processes
	lastingAfter time.Duration // how long a difference or warning must last to be reported
	warnReverted sync.Once

	mu         sync.Mutex
	vms        map[string]*trackedVM
	byPod      map[string]string // VMI key by pod UID
	lastLogged string            // suppresses repeated warnings
}

// trackedVM is the state of one VMI in one launcher pod. Reporter.mu guards its fields.
type trackedVM struct {
	uid, pod  string // UIDs
	stop      context.CancelFunc
	watcher   *source.Watcher // nil if the VMI has no running pod on this node
	listeners map[tappedNIC]listener
	started   time.Time
	snapshot  source.Snapshot
	problems  problems
	reverted  bool // publishing has no effect on this VMI
	writes    writeLimiter

	addressed int // the last result of addressedNICs
}

// New returns a Reporter. It makes no requests until Run is called.
func New(cfg Config) *Reporter {
	cfg.Times = cfg.Times.WithDefaults()
	processes := source.NewProcesses(cfg.Proc)
	r := &Reporter{
		cfg:       cfg,
		processes: processes,
		// Either side may simply not have polled the guest yet.
		lastingAfter: max(kubeVirtPollInterval, cfg.Times.Slow) + time.Minute,
		dial: func(pod string) func(context.Context) (net.Conn, error) {
			return source.Launcher{Processes: processes, Pod: pod}.Dial
		},
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, 5*time.Minute)),
		vms:   map[string]*trackedVM{},
		byPod: map[string]string{},
	}
	r.newCaches()
	return r
}

func (r *Reporter) String() string { return "virtual machines" }

// workers is the number of concurrent reconciles. Each VM's watcher has its own goroutine.
const workers = 4

// Run reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) error {
	var parts, watchers sync.WaitGroup
	parts.Go(func() { r.vmis.Run(ctx) })
	if r.cfg.Mode == Report {
		parts.Go(func() { r.reports.Run(ctx) })
	}
	for range workers {
		parts.Go(func() { r.work(ctx, &watchers) })
	}
	<-ctx.Done()
	r.queue.ShutDown()
	parts.Wait()
	watchers.Wait()
	return nil
}

func (r *Reporter) work(ctx context.Context, watchers *sync.WaitGroup) {
	for {
		key, stopped := r.queue.Get()
		if stopped {
			return
		}
		if err := r.reconcile(ctx, key, watchers); err != nil {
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
	namespace, name, _ := strings.Cut(key, "/")
	return r.vmis.Get(namespace, name)
}

// reconcile starts or stops the VMI's watcher, then merges and writes its interfaces.
func (r *Reporter) reconcile(ctx context.Context, key string, watchers *sync.WaitGroup) error {
	vmi := r.get(key)
	var pod Pod
	var ok bool
	if vmi != nil && !vmi.IsFinal() {
		pod, ok = r.launcher(vmi)
	}
	vm := r.track(ctx, key, vmi, pod, ok, watchers)
	if !ok {
		r.awaitPod(key, vmi)
	}
	if vm == nil {
		return nil
	}
	v := r.evaluate(vmi, pod, vm)
	r.trackTaps(ctx, key, vmi, vm, &v, watchers)
	r.trackProblems(ctx, key, vmi, vm, &v)
	switch {
	case r.cfg.Mode == Publish && v.source.Domain != nil:
		return r.publish(ctx, key, vmi, vm, v.interfaces)
	case r.cfg.Mode == Report && !v.source.Initial() && vmi.DeletionTimestamp == nil:
		return r.syncReport(ctx, key, vmi, vm, &v)
	}
	return nil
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
	r.queue.AddAfter(key, 30*time.Second) // in case the pod appeared before it was registered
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
func (r *Reporter) track(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, pod Pod, run bool, watchers *sync.WaitGroup) *trackedVM {
	r.mu.Lock()
	defer r.mu.Unlock()

	vm := r.vms[key]
	if vm != nil && vmi != nil && vm.uid == string(vmi.UID) && vm.pod == pod.UID {
		if run {
			vm.watcher.SetFrozen(frozen(vmi))
			vm.followStatus(vmi)
		}
		return vm
	}
	if vm != nil {
		vm.stop()
		for _, l := range vm.listeners {
			l.stop()
		}
		delete(r.vms, key)
		delete(r.byPod, vm.pod)
	}
	if vmi == nil {
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	n := &trackedVM{uid: string(vmi.UID), pod: pod.UID, stop: cancel, writes: newWriteLimiter(), started: time.Now(), listeners: map[tappedNIC]listener{}}
	r.vms[key] = n
	if !run {
		n.snapshot.Err = errNoLauncher
		return n
	}

	n.watcher = source.NewWatcher(source.Config{
		Dial:   r.dial(pod.UID),
		URIs:   uris(),
		Domain: domainOf(vmi),
		Changed: func(s source.Snapshot) {
			r.mu.Lock()
			n.snapshot = s
			r.mu.Unlock()
			r.queue.Add(key)
		},
		Times: r.cfg.Times,
		Log:   r.cfg.Log,
	})
	n.watcher.SetFrozen(frozen(vmi))
	n.addressed = addressedNICs(vmi)
	r.byPod[pod.UID] = key
	watchers.Go(func() {
		_ = n.watcher.Run(ctx) // always nil
	})
	return n
}

// followStatus polls the guest when KubeVirt lists the first address of a NIC. Both poll ever less often, so KubeVirt
// can see a late address minutes before the watcher would.
func (vm *trackedVM) followStatus(vmi *v1.VirtualMachineInstance) {
	addressed := addressedNICs(vmi)
	if addressed > vm.addressed && vm.snapshot.Domain != nil && vm.snapshot.NICsWithoutAddress() > 0 {
		vm.watcher.Poke()
	}
	vm.addressed = addressed
}

// addressedNICs counts the interfaces of the spec for which a VMI's status has an address.
func addressedNICs(vmi *v1.VirtualMachineInstance) (count int) {
	for _, nic := range vmi.Status.Interfaces {
		if nic.Name != "" && slices.ContainsFunc(nic.IPs, vmistatus.IsUsable) {
			count++
		}
	}
	return count
}

var errNoLauncher = errors.New("the VMI has no running launcher pod on this node")

func frozen(vmi *v1.VirtualMachineInstance) bool { return vmi.Status.FSFreezeStatus == "frozen" }

// uris lists libvirt's URIs in non-root and root launchers.
func uris() []string { return []string{"qemu:///session", "qemu:///system"} }

// domainOf is the name that KubeVirt gives a domain.
func domainOf(vmi *v1.VirtualMachineInstance) string { return vmi.Namespace + "_" + vmi.Name }

// VMIs lists the node's VMIs, sorted by namespace and name.
func (r *Reporter) VMIs() []snapshot.VM {
	r.mu.Lock()
	vms := maps.Clone(r.vms)
	r.mu.Unlock()
	var all []snapshot.VM
	for _, key := range slices.Sorted(maps.Keys(vms)) {
		vmi := r.get(key)
		if vmi == nil {
			continue
		}
		pod, _ := r.launcher(vmi)
		v := r.evaluate(vmi, pod, vms[key])
		v.Notes = snapshot.Differences(vmi.Status.Interfaces, v.interfaces)
		all = append(all, v.VM)
	}
	return all
}

// Counts returns how many VMs have a lasting status difference, how many have been unreadable for
// the grace period, and how many are watched.
func (r *Reporter) Counts() (differing, unreadable, watched int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, vm := range r.vms {
		if vm.problems.lasting(reasonDiffers) {
			differing++
		}
		if vm.problems.lasting(reasonUnreadable) {
			unreadable++
		}
		if vm.watcher != nil {
			watched++
		}
	}
	return differing, unreadable, watched
}
