// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/claim"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider/dummy"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/ipam"
)

// dead is an API server that takes requests and never answers.
type dead struct{ taken chan struct{} }

func (d dead) hang(ctx context.Context) error {
	select {
	case d.taken <- struct{}{}:
	default:
	}
	<-ctx.Done()
	return ctx.Err()
}

func (d dead) Claim(ctx context.Context, _ types.NamespacedName) (*resourceapi.ResourceClaim, error) {
	return nil, d.hang(ctx)
}

func (d dead) WriteStatus(ctx context.Context, _ *resourceapi.ResourceClaim, _ func(*resourceapi.ResourceClaim) bool) error {
	return d.hang(ctx)
}

func (d dead) OfNode(context.Context) ([]*resourceapi.ResourceClaim, map[types.UID]*corev1.Pod, error) {
	return nil, map[types.UID]*corev1.Pod{}, nil
}

func (d dead) Event(corev1.ObjectReference, string, string, string) {}

// prepares is the number of concurrent Prepare calls for other pods.
const prepares = 50

// hangPrepares keeps Prepare calls blocked on the API server until the test ends.
func (r *real) hangPrepares(t testing.TB) {
	t.Helper()
	const driver = "networkdriver.cilium.io"
	log := slog.New(slog.DiscardHandler)
	api := dead{taken: make(chan struct{}, prepares)}
	dummies := dummy.New(dummy.Config{
		Spec:   v2alpha1.DummyConfig{Enabled: true, Count: prepares},
		Kernel: kerneltest.NewHost(),
		Log:    log,
	})
	claims, err := claim.New(claim.Config{
		Pools:    plainPools{},
		Node:     "n1",
		Driver:   driver,
		StateDir: t.TempDir(),
		Managers: map[device.ManagerType]device.Manager{device.Dummy: dummies},
		Store:    r.store,
		API:      api,
		Events:   api,
		Handover: r.h,
		Log:      log,
	})
	check(t, err)

	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		all.Wait()
		check(t, claims.Close())
	})
	check(t, claims.Recover(ctx))
	all.Go(func() { _ = dummies.Run(ctx, r.store.OnDevices(device.Dummy)) })
	<-r.store.Initialized()

	plugin := claims.Plugin(driver)
	for i := range prepares {
		c := dummyClaim(i, driver)
		all.Go(func() {
			for ctx.Err() == nil { // retry after the timeout, like the kubelet
				_, _ = plugin.PrepareResourceClaims(ctx, []*resourceapi.ResourceClaim{c})
			}
		})
	}
	for range prepares {
		<-api.taken
	}
}

func dummyClaim(i int, driver string) *resourceapi.ResourceClaim {
	return &resourceapi.ResourceClaim{
		Namespace: "default", Name: fmt.Sprint("busy", i), UID: types.UID(fmt.Sprint("uid-busy", i)),
		Status: resourceapi.ResourceClaimStatus{
			Allocation: &resourceapi.AllocationResult{Devices: resourceapi.DeviceAllocationResult{
				Results: []resourceapi.DeviceRequestAllocationResult{{
					Request: "net",
					Driver:  driver,
					Pool:    "n1/dummies",
					Device:  fmt.Sprint("dummy", i),
				}},
			}},
			ReservedFor: []resourceapi.ResourceClaimConsumerReference{{Resource: "pods", Name: fmt.Sprint("busy", i), UID: types.UID(fmt.Sprint("uid-pod", i))}},
		},
	}
}

// Attach does not wait for blocked Prepare calls.
func TestWhilePreparesHang(t *testing.T) {
	r := newReal(t, 2)
	r.hangPrepares(t)
	path := kerneltest.RemovableNetns(t)
	_, err := r.h.Attach(t.Context(), sandboxAt("s1", path))
	check(t, err)
	if there := r.links(t, path); len(there) != 2 {
		t.Errorf("the pod has %v", there)
	}
	check(t, r.h.Detach(t.Context(), "s1"))
}

const benchLinks = 8

// BenchmarkAttach hands over 8 links. x/moves is the median ratio to bare netlink moves; the target is
// at most 1.25.
func BenchmarkAttach(b *testing.B) { benchAttach(b, newReal(b, benchLinks)) }

// BenchmarkAttachWhilePreparesHang is BenchmarkAttach, beside Prepares that hang on a dead API server.
func BenchmarkAttachWhilePreparesHang(b *testing.B) {
	r := newReal(b, benchLinks)
	r.hangPrepares(b)
	benchAttach(b, r)
}

// BenchmarkAttachWithCheck hands over a link whose address Weft has picked, and in turn the same link without the check
// for other hosts. ms/check is the difference of their medians. The target is at most 25, of which 20 are the wait.
func BenchmarkAttachWithCheck(b *testing.B) {
	r := newReal(b, 1)
	check(b, r.peers.SetUp("peer1", true))
	path := kerneltest.RemovableNetns(b)
	address := netip.MustParsePrefix("192.0.2.7/24")
	handOver := func(picked ipam.Picks) time.Duration {
		row := r.rows[0]
		row.Addrs = []netip.Prefix{address}
		row.Picked = picked
		r.store.Put(row)

		took := attach(b, r, path)
		check(b, r.h.Detach(b.Context(), "s1"))
		return took
	}

	var checked, unchecked []time.Duration
	for b.Loop() {
		checked = append(checked, handOver(ipam.Picks{address.Addr(): nil}))
		unchecked = append(unchecked, handOver(nil))
	}

	b.ReportMetric(median(checked).Seconds()*1000, "ms/attach")
	b.ReportMetric((median(checked)-median(unchecked)).Seconds()*1000, "ms/check")
}

// pairs is the minimum sample size, so that the median is stable on a busy host.
const pairs = 8

func benchAttach(b *testing.B, r *real) {
	b.Helper()
	path := kerneltest.RemovableNetns(b)
	bare := newBare(b, r)
	var attached, moved []time.Duration
	for b.Loop() {
		before := len(moved)%2 == 1 // alternate the order to cancel its effect
		b.StopTimer()
		if before {
			moved = append(moved, bare.move(b))
		}
		b.StartTimer()
		attached = append(attached, attach(b, r, path))
		b.StopTimer()
		check(b, r.h.Detach(b.Context(), "s1"))
		if !before {
			moved = append(moved, bare.move(b))
		}
		b.StartTimer()
	}
	b.StopTimer()
	for len(attached) < pairs {
		attached = append(attached, attach(b, r, path))
		check(b, r.h.Detach(b.Context(), "s1"))
		moved = append(moved, bare.move(b))
	}
	b.ReportMetric(float64(median(attached))/float64(median(moved)), "x/moves")
}

func attach(b *testing.B, r *real, path string) time.Duration {
	b.Helper()
	began := time.Now()
	_, err := r.h.Attach(b.Context(), sandboxAt("s1", path))
	took := time.Since(began)
	check(b, err)
	return took
}

func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}

// bare is the baseline: minimal netlink requests over open sockets.
type bare struct {
	r           *real
	ns          kernel.Namespace
	fd          int
	here, there *netlink.Handle
	links       []netlink.Link
}

func newBare(b *testing.B, r *real) *bare {
	b.Helper()
	path := kerneltest.Netns(b).Path()
	id, err := r.kernel.NamespaceID(path)
	check(b, err)
	m := &bare{
		r:     r,
		ns:    kernel.Namespace{Path: path, ID: id},
		fd:    open(b, path),
		here:  handleIn(b, own),
		there: handleIn(b, path),
		links: make([]netlink.Link, benchLinks),
	}
	m.find(b)
	return m
}

func (ba *bare) find(b *testing.B) {
	b.Helper()
	for i := range ba.links {
		var err error
		ba.links[i], err = ba.here.LinkByName(fmt.Sprintf("wire%03d", i))
		check(b, err)
	}
}

// move times the moves and then restores the host.
func (ba *bare) move(b *testing.B) time.Duration {
	b.Helper()
	began := time.Now()
	defer ba.back(b)
	for i, l := range ba.links {
		check(b, ba.here.LinkSetDown(l))
		check(b, ba.here.LinkSetNsFd(l, ba.fd))
		moved, err := ba.there.LinkByName(l.Attrs().Name)
		check(b, err)
		check(b, ba.there.LinkSetName(moved, fmt.Sprint("net", i)))
		check(b, ba.there.LinkSetUp(moved))
	}
	return time.Since(began)
}

func (ba *bare) back(b *testing.B) {
	b.Helper()
	for i, l := range ba.links {
		moved, err := ba.r.kernel.Link(ba.ns, fmt.Sprint("net", i))
		check(b, err)
		_, err = ba.r.kernel.Move(ba.ns, moved.Index, kernel.Namespace{}, l.Attrs().Name)
		check(b, err)
	}
	ba.find(b)
}

func open(b *testing.B, path string) int {
	b.Helper()
	file, err := os.Open(path)
	check(b, err)
	b.Cleanup(func() { file.Close() })
	return int(file.Fd())
}

func handleIn(b *testing.B, path string) *netlink.Handle {
	b.Helper()
	h, err := netlink.NewHandleAt(netns.NsHandle(open(b, path)))
	check(b, err)
	b.Cleanup(h.Close)
	return h
}

// plainPools gives no pool a permission.
type plainPools struct{}

func (plainPools) Pool(name string) v2alpha1.DevicePool { return v2alpha1.DevicePool{Name: name} }
