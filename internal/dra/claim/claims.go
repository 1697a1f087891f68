// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Timeouts for the stages of a kubelet call. A call's stages add up to less than the kubelet's 45 s
// limit, leaving time to fetch the claims.
const (
	setupTimeout     = 15 * time.Second // locking the record and setting up all devices
	undoTimeout      = 10 * time.Second // rolling back a failed Prepare
	statusTimeout    = 10 * time.Second // writing the claim status
	unprepareTimeout = 35 * time.Second // one Unprepare
	listTimeout      = 10 * time.Second // listing the claims of the node's pods
)

// orphanGrace is how long a claim and its pod must be gone before the claim is released without a
// kubelet call. The kubelet may still be stopping containers.
const orphanGrace = 2 * time.Minute

// releaseGrace is how long Unprepare may keep failing, and so keep a pod Terminating.
const releaseGrace = time.Minute

// store is implemented by *state.Store.
type store interface {
	Device(name string) (device.Device, bool)
	Allocations() []device.Allocation
	OfClaim(uid types.UID) []device.Allocation
	Changed() <-chan struct{}
	rows
}

type rows interface {
	Put(row device.Allocation)
	Remove(key device.Key)
	Restored()
}

// api is the API server client. A missing claim is reported as apierrors.IsNotFound.
type api interface {
	// Claim reads one claim.
	Claim(ctx context.Context, name types.NamespacedName) (*resourceapi.ResourceClaim, error)
	// WriteStatus applies change and updates the status, retrying on conflict with a fresh claim. It
	// skips the update if change returns false.
	WriteStatus(ctx context.Context, claim *resourceapi.ResourceClaim, change func(*resourceapi.ResourceClaim) bool) error
	// OfNode returns the node's pods and their claims. Unless pods is nil, the results are usable even
	// with an error, which then names the unreadable claims.
	OfNode(ctx context.Context) (claims []*resourceapi.ResourceClaim, pods map[types.UID]*corev1.Pod, err error)
}

type events interface {
	// Event emits a Kubernetes event without blocking.
	Event(about corev1.ObjectReference, typ, reason, message string)
}

// sandboxes is implemented by *handover.Handover.
type sandboxes interface {
	// Return moves a claim's links to the host namespace. If Ready already rejects the claim, no link
	// enters the pod afterwards.
	Return(ctx context.Context, claimUID, podUID string) error
	// Verify gives running pods their missing links again. The result is nil if it could check none.
	Verify(ctx context.Context) (map[device.Key]device.Presence, error)
}

// pools is implemented by *driver.Driver.
type pools interface {
	Pool(name string) v2alpha1.DevicePool
}

// Outcome describes one operation on one claim, for metrics.
type Outcome struct {
	Call    string // "prepare", "unprepare", "status"
	Devices int
	Took    time.Duration
	Err     error
}

// Config holds the dependencies of Claims.
type Config struct {
	Node     string
	Driver   string // driver whose claims Recover syncs; Plugin adds others
	StateDir string
	// Managers includes disabled managers, whose devices must still be released.
	Managers map[device.ManagerType]device.Manager
	Store    store
	API      api
	Events   events
	Handover sandboxes
	IPAM     IPAM
	// CDIDir is the runtime's directory for CDI specs. It must exist to be used.
	CDIDir string
	Pools  pools
	// CheckSysctl, if set, validates a sysctl against the running kernel.
	CheckSysctl func(kernel.Sysctl) error
	Observe     func(Outcome) // optional
	Boot        string        // boot ID; defaults to the current one
	Log         *slog.Logger
}

// Claims prepares and unprepares claims. It is safe for concurrent use.
type Claims struct {
	cfg          Config
	records      *journal.Store
	reservations *reservations
	local        *retryQueue // work that must proceed during an API server outage
	remote       *retryQueue // work that needs the API server
	health       health

	mu      sync.Mutex
	synced  map[string]bool         // drivers whose claims have been synced or queued
	orphans map[types.UID]time.Time // when each claim was marked
}

// New opens the journal. Call Recover before serving the kubelet.
func New(cfg Config) (*Claims, error) {
	if cfg.Observe == nil {
		cfg.Observe = func(Outcome) {}
	}
	if cfg.Boot == "" {
		cfg.Boot = journal.BootID()
	}
	records, err := openRecords(cfg.StateDir)
	if err != nil {
		return nil, fmt.Errorf("open claim records: %w", err)
	}
	c := &Claims{
		cfg:     cfg,
		records: records,
		local:   newRetryQueue(),
		remote:  newRetryQueue(),
		synced:  map[string]bool{},
		orphans: map[types.UID]time.Time{},
		health:  health{next: make(chan struct{})},
	}
	records.Salvaging(c.salvage)
	c.reservations = newReservations(c.podName)
	return c, nil
}

// podName returns a device's interface name in the pod: podIfName, or else its host name.
func (c *Claims) podName(kind device.ManagerType, dev device.Device, config v2alpha1.DeviceConfig, saved device.Saved) string {
	if config.PodIfName != "" {
		return config.PodIfName
	}
	m := c.cfg.Managers[kind]
	_, unread := dev.(unknownDevice)
	if config.Driver != "" || m == nil || unread {
		return ""
	}
	return m.HostState(dev, saved).Name
}

func (c *Claims) String() string { return "claims" }

// Run retries failed releases, setups and status writes, and watches prepared devices, until ctx is done.
func (c *Claims) Run(ctx context.Context) error {
	var all sync.WaitGroup
	all.Go(func() { c.local.run(ctx) })
	all.Go(func() { c.remote.run(ctx) })
	all.Go(func() { c.watchDevices(ctx) })
	all.Wait()
	return nil
}

// Close stops the retry queues and closes the journal.
func (c *Claims) Close() error {
	c.local.queue.ShutDown()
	c.remote.queue.ShutDown()
	return c.records.Close()
}

// Ready returns an error if a pod must not receive its devices: a claim is being unprepared, its
// record is unreadable, or its setup has not been repeated since a reboot, which would put the device
// in the wrong network. Ready does no I/O.
func (c *Claims) Ready(pod types.UID) error {
	errs := []error{c.reservations.unreadOf(pod)}
	seen := map[types.UID]bool{}
	for _, row := range c.cfg.Store.Allocations() {
		if row.PodUID == pod && !seen[row.ClaimUID] {
			seen[row.ClaimUID] = true
			errs = append(errs, c.reservations.notReadyError(row.ClaimUID))
		}
	}
	return errors.Join(errs...)
}

// findClaim reads a claim from the API server. It returns nil if the claim was deleted or replaced.
func (c *Claims) findClaim(ctx context.Context, name types.NamespacedName, uid types.UID) (*resourceapi.ResourceClaim, error) {
	claim, err := c.cfg.API.Claim(ctx, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if claim.UID != uid {
		return nil, nil
	}
	return claim, nil
}

// acquire locks and reads a claim's record. A corrupt record is quarantined and, if enough is readable
// to undo it, replaced with the readable part.
func (c *Claims) acquire(ctx context.Context, uid types.UID) (*journal.Record, claimState, error) {
	key := journal.Key(uid)
	if err := key.Validate(); err != nil {
		return nil, claimState{}, fmt.Errorf("claim UID %q: %w", uid, err)
	}
	rec, err := c.records.Acquire(ctx, key)
	corrupt, damaged := errors.AsType[*journal.CorruptError](err)
	replaced := damaged && rec != nil
	if err != nil && !replaced {
		return nil, claimState{}, fmt.Errorf("record of claim %s: %w", uid, err)
	}
	state, err := decodeState(rec.State(), c.cfg.Boot)
	if err != nil {
		// The checksums match but the content is invalid.
		state = claimState{}
		corrupt = &journal.CorruptError{Key: key, Reason: err.Error(), Path: c.records.QuarantineDir()}
		if err := rec.Quarantine(corrupt.Reason); err != nil {
			return nil, claimState{}, errors.Join(err, rec.Close())
		}
	}
	if corrupt != nil {
		c.reportCorrupt(corrupt, state)
	}
	return rec, state, nil
}

// reportCorrupt logs a corrupt record, and emits an event if the claim is known.
func (c *Claims) reportCorrupt(corrupt *journal.CorruptError, state claimState) {
	known := state.phase != none
	c.cfg.Log.Error("claim record is corrupt; moved it to quarantine",
		"claim_uid", corrupt.Key, "file", corrupt.Path, "reason", corrupt.Reason, "intent_known", known)
	if known {
		c.event(nameOf(state.body), types.UID(state.body.UID), corev1.EventTypeWarning, "RecordCorrupt",
			"Moved the corrupt claim record to "+corrupt.Path+"; using the device list recovered from it.")
	}
}

// salvage rebuilds a record from the valid lines of a corrupt one. A device without a surviving phase
// is assumed to have been modified and not restored. A plugin is assumed to have got the devices.
func (c *Claims) salvage(corrupt *journal.CorruptError) (in journal.Intent, phases []journal.Phase, known bool) {
	state, err := decodeState(corrupt.State, c.cfg.Boot)
	if err != nil || state.phase == none {
		return in, nil, false
	}
	state.body.Kept = true // the lost line may be the one that ended Prepare, so a pod may have the devices
	in = corrupt.State.Intents[len(corrupt.State.Intents)-1]
	if in.Body, err = json.Marshal(state.body); err != nil {
		return in, nil, false
	}
	last := map[int]journal.Phase{}
	for _, p := range corrupt.State.Phases {
		if p.Phase == journal.Done || p.Phase == journal.Undone {
			last[p.Item] = p
		}
	}
	for i := range state.body.Devices {
		p, recorded := last[i]
		if !recorded {
			p = journal.Phase{Phase: journal.Attempting, Item: i}
		}
		phases = append(phases, p)
	}
	phases = append(phases, offeredPhase())
	if state.phase == releasing {
		phases = append(phases, journal.Phase{Phase: journal.Undoing, Item: journal.WholeCall})
	}
	return in, phases, true
}

// event emits an event on a claim.
func (c *Claims) event(name types.NamespacedName, uid types.UID, typ, reason, message string) {
	c.cfg.Events.Event(corev1.ObjectReference{
		APIVersion: resourceapi.SchemeGroupVersion.String(),
		Kind:       "ResourceClaim",
		Namespace:  name.Namespace,
		Name:       name.Name,
		UID:        uid,
	}, typ, reason, message)
}

func (c *Claims) manager(d record.Device) (device.Manager, error) {
	m, ok := c.cfg.Managers[device.ManagerType(d.Manager)]
	if !ok {
		return nil, fmt.Errorf("device %s: unsupported device manager %q", d.Name, d.Manager)
	}
	return m, nil
}

// restore decodes a recorded device with its manager.
func (c *Claims) restore(d record.Device, data []byte) (device.Manager, device.Device, error) {
	m, err := c.manager(d)
	if err != nil {
		return nil, nil, err
	}
	dev, err := m.RestoreDevice(data)
	if err != nil {
		return nil, nil, fmt.Errorf("device %s: %w", d.Name, err)
	}
	return m, dev, nil
}

func host() kernel.Namespace { return kernel.Namespace{} }
