// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/cli/ipam"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/test/lab"
)

// takeoverRig has the CRDs of both allocators, and a namespace for pods and whereabouts' objects.
type takeoverRig struct {
	t   *testing.T
	cp  *lab.ControlPlane
	ns  string
	api *rest.Client
}

func newTakeoverRig(t *testing.T, whereaboutsCRDs string) *takeoverRig {
	t.Helper()
	r := &takeoverRig{t: t, cp: lab.Cluster(t), ns: lab.Namespace(t)}
	r.api = r.client(-1)
	r.kubectl(whereaboutsCRDs, "apply", "--server-side", "--force-conflicts", "-f", "-", "-f", filepath.Join(r.cp.Root(), "deploy/ipam/crd-addressleases.yaml"))
	lab.InstallCRDs(t)
	t.Cleanup(func() {
		r.kubectl("", "delete", "--ignore-not-found", "validatingadmissionpolicybinding,validatingadmissionpolicy", takeover.Policy, "weft-stop-leases")
		r.kubectl("", "delete", "--raw=/apis/weftnet.github.io/v1alpha1/addressleases")
		r.kubectl("", "delete", "--raw=/apis/k8s.cni.cncf.io/v1/namespaces/"+r.ns+"/network-attachment-definitions")
		r.kubectl(whereaboutsCRDs, "delete", "-f", "-")
	})
	return r
}

func (r *takeoverRig) kubectl(input string, args ...string) string {
	r.t.Helper()
	out, err := r.cp.Kubectl(context.WithoutCancel(r.t.Context()), input, append(args, "--namespace="+r.ns)...)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

var errInterrupted = errors.New("interrupted")

// interrupter passes a number of writes, loses the answer to the last one, and then passes nothing.
type interrupter struct {
	next   http.RoundTripper
	mu     sync.Mutex
	writes int
}

func (i *interrupter) RoundTrip(r *http.Request) (*http.Response, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.writes == 0 {
		return nil, errInterrupted
	}
	response, err := i.next.RoundTrip(r)
	if err == nil && r.Method != http.MethodGet && !r.URL.Query().Has("dryRun") {
		if i.writes--; i.writes == 0 {
			return nil, errors.Join(errInterrupted, response.Body.Close())
		}
	}
	return response, err
}

// client returns a client that is interrupted at the given write, or never for -1.
func (r *takeoverRig) client(writes int) *rest.Client {
	r.t.Helper()
	transport, errTransport := clientrest.TransportFor(r.cp.Config())
	server, errURL := url.Parse(r.cp.Config().Host)
	if err := errors.Join(errTransport, errURL); err != nil {
		r.t.Fatal(err)
	}
	return rest.NewWithTransport(server, &interrupter{next: transport, writes: writes})
}

type takeoverCommand func(context.Context, *rest.Client, ipam.Options) error

func (r *takeoverRig) try(command takeoverCommand, writes int, o ipam.Options) error {
	o.Settle = time.Millisecond
	o.Namespace = r.ns
	o.Out = io.Discard
	o.Progress = io.Discard
	return command(r.t.Context(), r.client(writes), o)
}

func (r *takeoverRig) run(command takeoverCommand) {
	r.t.Helper()
	if err := r.try(command, -1, ipam.Options{}); err != nil {
		r.t.Fatal(err)
	}
}

// runInterrupted reruns a command, allowing one more write each time, and calls check after each run.
func (r *takeoverRig) runInterrupted(command takeoverCommand, check func()) {
	r.t.Helper()
	for writes := 1; ; writes++ {
		err := r.try(command, writes, ipam.Options{})
		if err != nil && !errors.Is(err, errInterrupted) {
			r.t.Fatal(err)
		}
		if check(); err == nil {
			return
		}
	}
}

func (r *takeoverRig) pod(name string) string {
	return lab.PodManifest(r.ns, name, nil, "nodeName: takeover") + "---\n"
}

func takeoverNAD(name, config string) string {
	return fmt.Sprintf("apiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\nmetadata: {name: %s}\nspec: {config: %q}\n---\n", name, config)
}

func (r *takeoverRig) gateOpen() bool {
	r.t.Helper()
	gate := takeover.NewGate(r.api, filepath.Join(r.t.TempDir(), "mark"), slog.New(slog.DiscardHandler))
	open, err := gate.Open(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return open
}

func (r *takeoverRig) admits(request rest.Request) bool {
	r.t.Helper()
	request.Query = url.Values{"dryRun": {"All"}}
	err := r.api.Do(r.t.Context(), request, nil)
	if err != nil && rest.Code(err) != http.StatusForbidden {
		r.t.Fatal(err)
	}
	return err == nil
}

func (r *takeoverRig) admitsLease(space, network, ip string) bool {
	return r.admits(rest.Request{Method: http.MethodPost, Resource: lease.Resource(), Body: lease.Object(space, r.ns+"/"+network, netip.MustParseAddr(ip))})
}

// pool returns the only IPPool, and whether whereabouts may update it.
func (r *takeoverRig) pool() (text string, writable bool) {
	r.t.Helper()
	resource := rest.NewResource("IPPool", "whereabouts.cni.cncf.io/v1alpha1", "ippools")
	all, err := r.api.List(r.t.Context(), resource, r.ns)
	if err != nil || len(all) != 1 {
		r.t.Fatalf("%d pools: %v", len(all), err)
	}
	return string(all[0].Raw), r.admits(rest.Request{Method: http.MethodPut, Resource: resource, Namespace: r.ns, Name: all[0].Meta.Name, Body: all[0].Raw})
}

func (r *takeoverRig) wantLeases(pods ...string) {
	r.t.Helper()
	all, err := lease.NewAPI(r.api).List(r.t.Context(), "takeover")
	var got []string
	for _, l := range all {
		got = append(got, l.Spec.Holders[0].Pod.Name)
	}
	if err != nil || !slices.Equal(got, pods) {
		r.t.Fatalf("leases are held by %q, want %q; error %v", got, pods, err)
	}
}

// whereaboutsCRD stands in for a CRD of whereabouts, whose source only make e2e-full downloads.
func whereaboutsCRD(kind string) string {
	return lab.SchemalessCRD(strings.ToLower(kind)+"s.whereabouts.cni.cncf.io", kind, "v1alpha1", "Namespaced")
}

// Wherever an import or export is interrupted, at most one allocator runs, and it knows every address.
func TestWhereaboutsInterrupted(t *testing.T) {
	r := newTakeoverRig(t, whereaboutsCRD("IPPool")+whereaboutsCRD("OverlappingRangeIPReservation"))
	r.kubectl(r.pod("a")+r.pod("c")+
		takeoverNAD("lan", `{"type":"macvlan","ipam":{"type":"whereabouts","range":"10.71.0.1-10.71.0.99/24"}}`)+
		takeoverNAD("native", `{"type":"macvlan","ipam":{"type":"weft-ipam","range":"10.71.0.100-10.71.0.200/24"}}`)+
		fmt.Sprintf(`apiVersion: whereabouts.cni.cncf.io/v1alpha1
kind: IPPool
metadata: {name: 10.71.0.0-24}
spec: {range: 10.71.0.0/24, allocations: {"1": {id: a, podref: %s/a}, "2": {id: b, podref: %[1]s/b}}}`, r.ns), "create", "-f", "-")

	// With a limit of one write, any write is an error.
	err := r.try(ipam.Import, 1, ipam.Options{})
	if problems, _ := errors.AsType[ipam.Problems](err); len(problems) != 1 {
		t.Fatalf("import with an orphan: %v", err)
	}
	if err := r.try(ipam.Import, 1, ipam.Options{DryRun: true, DropOrphans: true}); err != nil {
		t.Fatal(err)
	}
	r.kubectl(r.pod("b"), "create", "-f", "-")

	pods := []string{"a", "b"}
	check := func() {
		t.Helper()
		pool, writable := r.pool()
		if r.gateOpen() {
			r.wantLeases(pods...)
			if writable {
				t.Fatal("both allocators run")
			}
		}
		if writable && strings.Count(pool, `"podref"`) != len(pods) {
			t.Fatalf("whereabouts runs without the entries of %q: %s", pods, pool)
		}
	}
	const firstLease, leasesStopped = 5, 3 // counted in writes
	if err := r.try(ipam.Import, firstLease, ipam.Options{}); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	r.run(ipam.Export)
	check()
	r.wantLeases()

	r.runInterrupted(ipam.Import, check)
	if err := r.try(ipam.Export, 1, ipam.Options{DryRun: true}); err != nil || !r.gateOpen() {
		t.Fatalf("after the import and a dry run: gate open %t, error %v", r.gateOpen(), err)
	}
	holder := lease.Holder{Node: "takeover", Token: "t", Pod: lease.Reference{Namespace: r.ns, Name: "c"}}
	if _, err := lease.NewAPI(r.api).Create(t.Context(), lease.Object("", r.ns+"/lan", netip.MustParseAddr("10.71.0.3"), holder)); err != nil {
		t.Fatal(err)
	}
	pods = append(pods, "c")
	if err := r.try(ipam.Export, leasesStopped+1, ipam.Options{}); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	r.run(ipam.Import)
	if !r.gateOpen() || !r.admitsLease("", "lan", "10.71.0.9") {
		t.Fatal("the import did not cancel the export")
	}

	r.runInterrupted(ipam.Export, check)
	r.wantLeases("c")
	if _, writable := r.pool(); !writable || r.admitsLease("", "lan", "10.71.0.9") {
		t.Error("whereabouts is not the only allocator after the export")
	}
	if !r.admitsLease("", "native", "10.71.0.100") || !r.admitsLease("other", "new", "10.71.0.9") || !r.admitsLease("", "new", "fd00::1") {
		t.Error("the export stopped a network that stays with Weft")
	}
}

// An import in a cluster without whereabouts stops one that is installed later.
func TestWhereaboutsInstalledLater(t *testing.T) {
	crd := whereaboutsCRD("IPPool")
	r := newTakeoverRig(t, crd)
	r.kubectl(crd, "delete", "-f", "-")
	if !r.gateOpen() {
		t.Error("the gate is closed without whereabouts' CRDs")
	}
	r.run(ipam.Import)
	r.kubectl(crd, "create", "-f", "-")
	if !r.gateOpen() {
		t.Error("installing whereabouts closed the gate")
	}
	eventually.Within(t, time.Minute, "a new pool to be denied", func() error {
		err := r.api.Do(t.Context(), rest.Request{
			Method:    http.MethodPost,
			Resource:  rest.NewResource("IPPool", "whereabouts.cni.cncf.io/v1alpha1", "ippools"),
			Namespace: r.ns,
			Query:     url.Values{"dryRun": {"All"}},
			Body:      json.RawMessage(`{"apiVersion":"whereabouts.cni.cncf.io/v1alpha1","kind":"IPPool","metadata":{"name":"new"}}`),
		}, nil)
		if rest.Code(err) != http.StatusForbidden {
			return errors.Join(errors.New("not denied"), err)
		}
		return nil
	})
}
