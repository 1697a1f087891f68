// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package soak_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

var (
	errDuplicate = errors.New("duplicate address")
	errReleased  = errors.New("an address in use was released")
	errLease     = errors.New("leases differ from the addresses in use")
	errLink      = errors.New("leaked link")
	errFile      = errors.New("leaked file")
	errProcess   = errors.New("leaked process")
)

// leaks reports everything that belongs to no resident. No CNI call may be running.
func (r *rig) leaks(ctx context.Context) error {
	return errors.Join(r.leakedLeases(ctx), r.leakedLinks(), r.leakedFiles(), r.leakedProcesses())
}

func (r *rig) leakedLeases(ctx context.Context) error {
	list, err := r.leases.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	var want, got []string
	for _, s := range r.residents {
		if now, err := s.addresses(); err != nil || !slices.Equal(now, s.held) {
			return errors.Join(err, fmt.Errorf("the addresses of pod %s changed from %v to %v", s.Pod.Name, s.held, now))
		}
		for _, address := range s.held {
			want = append(want, fmt.Sprint(address, []string{s.ID}))
		}
	}
	for _, item := range list.Items {
		address, sandboxes, err := decodeLease(&item)
		if err != nil {
			return err
		}
		got = append(got, fmt.Sprint(address, sandboxes))
	}
	slices.Sort(want)
	if slices.Sort(got); !slices.Equal(got, want) {
		return fmt.Errorf("%w: got %v, want %v", errLease, got, want)
	}
	return nil
}

func decodeLease(object *unstructured.Unstructured) (address string, sandboxes []string, err error) {
	var lease v1alpha1.AddressLease
	err = runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &lease)
	for _, h := range lease.Spec.Holders {
		sandboxes = append(sandboxes, h.Container)
	}
	return lease.Spec.Address, sandboxes, err
}

// watchReleases calls fail if a lease is deleted while its sandbox has the address, which would only
// rarely show as a duplicate. It stops with ctx.
func (r *rig) watchReleases(ctx context.Context, fail func(error)) error {
	const day = 24 * 60 * 60
	w, err := r.leases.Watch(ctx, metav1.ListOptions{TimeoutSeconds: new(int64(day))})
	if err != nil {
		return err
	}
	go func() {
		defer w.Stop()
		for e := range w.ResultChan() {
			if e.Type != watch.Deleted {
				continue
			}
			address, sandboxes, err := decodeLease(e.Object.(*unstructured.Unstructured))
			if err != nil {
				fail(err)
			} else if id, ok := r.inUse.Load(address); ok && slices.Contains(sandboxes, id.(string)) {
				fail(fmt.Errorf("%w: %s of sandbox %s", errReleased, address, id))
			}
		}
		// The API server closes watches that fall behind.
		if err := r.watchReleases(ctx, fail); err != nil {
			fail(err)
		}
	}()
	return nil
}

func (r *rig) leakedLinks() error {
	want := 0
	for _, s := range r.residents {
		want += strings.Count(s.workload.networks, "bridge")
	}
	names, err := podLinks(r.host)
	if err == nil && len(names) != want {
		return fmt.Errorf("%w: the node has %v, want %d", errLink, names, want)
	}
	return err
}

// permanentFiles matches the files that belong to no sandbox.
var permanentFiles = []string{
	"var/lib/weft/boot", "var/lib/weft/gc.*", "var/lib/weft/journal-id", "var/lib/weft/lanes/*",
	"run/weft/*.sock", "run/weft/agent.sock.lock", "run/weft/status.json",
}

func (r *rig) leakedFiles() error {
	var errs []error
	for _, dir := range []string{"var/lib/weft", "var/lib/cni", "run/weft", "tmp"} {
		err := fs.WalkDir(os.DirFS(r.node.Path("/")), dir, func(file string, entry fs.DirEntry, err error) error {
			permanent := slices.ContainsFunc(permanentFiles, func(pattern string) bool {
				match, _ := path.Match(pattern, file)
				return match
			})
			resident := slices.ContainsFunc(r.residents, func(s *sandbox) bool { return strings.Contains(file, s.ID) })
			if err == nil && !entry.IsDir() && !permanent && !resident {
				errs = append(errs, fmt.Errorf("%w: /%s", errFile, file))
			}
			return err
		})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (r *rig) leakedProcesses() error {
	all, err := r.node.Processes()
	if err == nil && (len(all) != 1 || all[0].Name != lab.Agent) {
		return fmt.Errorf("%w: got %+v, want only the agent", errProcess, all)
	}
	return err
}

// testLeakChecks causes each kind of leak.
func (r *rig) testLeakChecks(t *testing.T) {
	forgotten := r.attached(t, "forgotten", large)
	check(t, r.node.StartDaemon("stray", "/bin/sleep", "3600"))
	check(t, os.RemoveAll(r.node.Path("/var/lib/cni/results"))) // leaves Weft's record as the only file
	reports(t, r.leaks(t.Context()), errLease, errLink, errFile, errProcess)
	reports(t, r.empty(forgotten, true), errLink)
	check(t, r.node.End(t.Context(), "stray", syscall.SIGKILL))

	twin, err := r.newSandbox(t.Context(), "twin", small)
	check(t, err)
	defer twin.netlink.Close()
	address, err := netlink.ParseAddr(forgotten.held[0] + "/32")
	check(t, err)
	check(t, twin.netlink.AddrAdd(&netlink.Device{Name: "lo"}, address))
	reports(t, r.call(t.Context(), twin, add, never), errDuplicate)

	ctx, fail := context.WithCancelCause(t.Context())
	defer fail(nil)
	check(t, r.watchReleases(ctx, fail))
	check(t, r.leases.DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	eventually.True(t, "the watch to notice the deleted leases", func() bool { return ctx.Err() != nil })
	reports(t, context.Cause(ctx), errReleased)
}

func reports(t *testing.T, got error, want ...error) {
	t.Helper()
	for _, w := range want {
		if !errors.Is(got, w) {
			t.Errorf("%q was not reported; got: %v", w, got)
		}
	}
}
