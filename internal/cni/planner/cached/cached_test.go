// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const long = 30 * time.Second

// rig is a Source over a Cluster that runs against a server.
type rig struct {
	*cached.Source
	t       *testing.T
	s       *kubetest.Server
	cluster *informers.Cluster
	stop    func()
}

func start(t *testing.T, s *kubetest.Server) *rig {
	t.Helper()
	c, err := informers.New(informers.Config{NodeName: "n1", Kubeconfig: s.Kubeconfig(nil)}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := c.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	stop := func() { cancel(); <-done }
	t.Cleanup(stop)
	return &rig{cached.New(c, cached.Options{KubeletDir: t.TempDir()}), t, s, c, stop}
}

func (r *rig) ready() *rig {
	r.t.Helper()
	select {
	case <-r.cluster.Synced():
	case <-time.After(long):
		r.t.Fatal(r.cluster.SyncError())
	}
	r.s.ResetRequests()
	return r
}

// stopWatches stops the watches, which freezes the caches.
func (r *rig) stopWatches() {
	r.t.Helper()
	r.s.Inject(kubetest.Fault{Verb: "watch", Hang: true})
	r.s.EndWatches()
	eventually.True(r.t, "the watches to end", func() bool { return r.s.Watches("") == 0 })
}

const conf = `{"cniVersion":"1.0.0","name":"m","type":"weft-cni","delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa"}]}`

func sandbox(pod, uid string) plan.Sandbox {
	return plan.Sandbox{
		ContainerID: "cid1",
		IfName:      "eth0",
		Netns:       "/run/netns/x",
		Args:        "K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + pod + ";K8S_POD_UID=" + uid,
	}
}

// plan sends a plan request.
func (r *rig) plan(pod, uid string) protocol.Response {
	r.t.Helper()
	req := protocol.PlanRequest{Conf: []byte(conf), Sandbox: sandbox(pod, uid)}
	return planner.Answer(r.t.Context(), req, func(*netconf.Conf) (planner.Source, error) { return r.Source, nil })
}

// planned checks the plan's networks and the API requests made for it.
func (r *rig) planned(pod, uid string, networks []string, reads ...string) {
	r.t.Helper()
	res := r.plan(pod, uid)
	if res.Plan == nil || !res.Report {
		r.t.Fatalf("answer %+v", res.Error)
	}
	var got []string
	for _, a := range res.Plan.Attachments[1:] {
		got = append(got, a.Network)
	}
	if !slices.Equal(got, networks) {
		r.t.Errorf("networks %q, want %q", got, networks)
	}
	r.reads(reads...)
}

// reads checks and clears the recorded API requests, ignoring watches.
func (r *rig) reads(want ...string) {
	r.t.Helper()
	var got []string
	for _, q := range r.s.Requests() {
		if q.Verb == "get" {
			got = append(got, q.Resource+" "+q.Name)
		}
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("reads %q, want %q", got, want)
	}
	r.s.ResetRequests()
}

func (r *rig) refused(pod, uid string, code cnierr.Code, text string) {
	r.t.Helper()
	res := r.plan(pod, uid)
	if res.Error == nil || res.Error.Code != uint(code) || !strings.Contains(res.Error.Msg+res.Error.Details, text) {
		r.t.Errorf("answer %+v, want %d %q", res.Error, code, text)
	}
}

func pod(name, uid, networks string) string {
	return "kind: Pod\nmetadata: {name: " + name + ", uid: " + uid + ", annotations: {" + plan.NetworksAnnotation + ": '" + networks + "'}}\nspec: {nodeName: n1}\n"
}

func nad(name string) string {
	return "kind: NetworkAttachmentDefinition\nmetadata: {name: " + name + "}\nspec: {config: '{\"cniVersion\":\"1.0.0\",\"type\":\"pb\"}'}\n"
}

func TestSteadyState(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(pod("web", "u1", "neta,netb") + "---\n" + nad("neta") + "---\n" + nad("netb"))
	r := start(t, s).ready()
	for range 3 {
		r.planned("web", "u1", []string{"default/neta", "default/netb"})
	}
	if n := s.Count("", ""); n != 0 {
		t.Errorf("%d requests", n)
	}
}

// A NAD too large to cache is read once per plan, and errors are handled like a cache miss.
func TestLargeNAD(t *testing.T) {
	s := kubetest.New(t)
	large := strings.Replace(nad("big"), `"type":"pb"`, `"type":"pb","pad":"`+strings.Repeat("x", informers.MaxKept)+`"`, 1)
	s.Apply(pod("web", "u1", "neta,big,big") + "---\n" + nad("neta") + "---\n" + large)
	r := start(t, s).ready()
	big := plan.NADRef{Namespace: "default", Name: "big"}
	if size := r.Size(big); size < informers.MaxKept || r.Size(plan.NADRef{Namespace: "default", Name: "none"}) != 0 {
		t.Errorf("size %d", size)
	}
	for range 2 {
		r.planned("web", "u1", []string{"default/neta", "default/big", "default/big"}, "network-attachment-definitions big")
	}
	if n, err := r.NAD(t.Context(), big); err != nil || !n.Found || len(n.Config) < informers.MaxKept {
		t.Errorf("%v, %v, %d bytes", n.Found, err, len(n.Config))
	}
	s.Inject(kubetest.Fault{Verb: "get", Status: 503})
	r.refused("web", "u1", cnierr.TryLater, "NetworkAttachmentDefinition default/big: get NetworkAttachmentDefinition default/big at ")
	s.Heal()
	r.stopWatches()
	s.Delete("network-attachment-definitions", "default", "big")
	r.refused("web", "u1", cnierr.Config, "does not exist")
}

// Cache misses and pods with a stale UID are read from the API server once.
func TestCacheMiss(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(pod("old", "u1", "neta") + "---\n" + nad("neta"))
	r := start(t, s).ready()
	r.stopWatches()
	s.Apply(pod("web", "u2", "neta,netb") + "---\n" + nad("netb") + "---\n" + pod("old", "u3", ""))
	s.ResetRequests()
	r.planned("web", "u2", []string{"default/neta", "default/netb"}, "pods web", "network-attachment-definitions netb")
	r.planned("old", "u3", nil, "pods old")
	r.refused("old", "u4", cnierr.TryLater, `metadata.uid: is "u3", but the sandbox belongs to "u4"`)
	r.reads("pods old")
	r.refused("none", "u5", cnierr.TryLater, "pod default/none: get pod default/none at ")
	r.reads("pods none")
	s.Apply(pod("none", "u5", "later"))
	r.refused("none", "u5", cnierr.Config, "does not exist")
	r.reads("pods none", "network-attachment-definitions later")
	s.Apply(nad("later")) // misses are not cached
	r.planned("none", "u5", []string{"default/later"}, "pods none", "network-attachment-definitions later")
}

// misses signals the first cache miss for a pod.
type misses struct {
	*informers.Cluster
	once   sync.Once
	missed chan struct{}
}

func (m *misses) Pod(namespace, name string) (*informers.Pod, bool) {
	p, ok := m.Cluster.Pod(namespace, name)
	if !ok {
		m.once.Do(func() { close(m.missed) })
	}
	return p, ok
}

// A pod that reaches the cache shortly after the request needs no API read.
func TestLate(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(nad("neta"))
	r := start(t, s).ready()
	m := &misses{Cluster: r.cluster, missed: make(chan struct{})}
	r.Source = cached.New(m, cached.Options{KubeletDir: t.TempDir(), PodWait: long})
	applied := make(chan struct{})
	go func() {
		defer close(applied)
		<-m.missed
		s.Apply(pod("web", "u1", "neta"))
	}()
	r.planned("web", "u1", []string{"default/neta"})
	<-applied
}

// Hot-plug uses the API server's pod, not the cached one.
func TestApplyReadsThePod(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(pod("web", "u1", "neta") + "---\n" + nad("neta") + "---\n" + nad("netb"))
	r := start(t, s).ready()
	r.stopWatches()
	s.Apply(pod("web", "u1", "neta,netb"))
	s.ResetRequests()
	req := protocol.Request{Version: protocol.Version, Verb: protocol.VerbApply, Apply: &protocol.PlanRequest{
		Conf:    []byte(conf),
		Sandbox: sandbox("web", "u1"),
	}}
	ask := func() protocol.Response {
		return planner.Handle(t.Context(), req, func(*netconf.Conf) (planner.Source, error) { return r.Source, nil }, nil)
	}
	if res := ask(); res.Plan == nil || len(res.Plan.Attachments) != 3 {
		t.Errorf("answer %+v", res)
	}
	r.reads("pods web")
	s.Inject(kubetest.Fault{Verb: "get", Status: 503})
	if res := ask(); res.Error == nil || res.Error.Code != uint(cnierr.TryLater) {
		t.Errorf("answer %+v", res)
	}
	s.Heal()
	r.reads("pods web")
	r.planned("web", "u1", []string{"default/neta", "default/netb"}) // the live read updated the cache
}

func TestMirrorPod(t *testing.T) {
	s := kubetest.New(t)
	s.Apply("kind: Pod\nmetadata: {name: etcd, uid: m1, annotations: {kubernetes.io/config.source: file, kubernetes.io/config.hash: u1, " +
		plan.NetworksAnnotation + ": neta}}\nspec: {nodeName: n1}\n---\n" + nad("neta"))
	r := start(t, s).ready()
	r.planned("etcd", "u1", []string{"default/neta"})
	r.refused("etcd", "u2", cnierr.TryLater, "the sandbox belongs to")
	r.reads("pods etcd")
}

func TestNotSynced(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(pod("web", "u1", ""))
	s.Withhold("network-attachment-definitions", true)
	r := start(t, s)
	eventually.True(t, "the missing CRD to be reported", func() bool {
		err := r.cluster.SyncError()
		return err != nil && strings.Contains(err.Error(), "does not serve")
	})
	s.ResetRequests()
	r.refused("web", "u1", cnierr.TryLater, "pod default/web: the agent's pod and NetworkAttachmentDefinition caches have not synced yet: the API server does not serve k8s.cni.cncf.io/v1")
	r.reads()
	if _, err := r.NAD(t.Context(), plan.NADRef{Namespace: "default", Name: "neta"}); code(err) != cnierr.TryLater {
		t.Errorf("error %v", err)
	}
	s.Withhold("network-attachment-definitions", false)
	r.ready().planned("web", "u1", nil)
}

func code(err error) cnierr.Code {
	if all := cnierr.All(err); len(all) == 1 {
		return all[0].Code
	}
	return 0
}

func TestErrors(t *testing.T) {
	for name, c := range map[string]struct {
		fault kubetest.Fault
		want  cnierr.Code
		text  string
	}{
		"forbidden":        {kubetest.Fault{Status: 403}, cnierr.Config, "server returned 403 Forbidden"},
		"unavailable":      {kubetest.Fault{Status: 503}, cnierr.TryLater, "server returned 503 Service Unavailable"},
		"busy":             {kubetest.Fault{Status: 429}, cnierr.TryLater, "server returned 429 Too Many Requests"},
		"unauthorized":     {kubetest.Fault{Status: 401}, cnierr.TryLater, "server returned 401 Unauthorized"},
		"CRD missing":      {kubetest.Fault{Status: 404, Plain: true}, cnierr.Config, "server returned 404 Not-Found"},
		"nonsense":         {kubetest.Fault{Body: "<html>"}, cnierr.TryLater, "get NetworkAttachmentDefinition default/neta at "},
		"connection drops": {kubetest.Fault{Drop: true}, cnierr.TryLater, "EOF"},
		"another object":   {kubetest.Fault{Body: "{}"}, cnierr.TryLater, "unexpected response; check that the address is a Kubernetes API server"},
	} {
		t.Run(name, func(t *testing.T) {
			s := kubetest.New(t)
			s.Apply(pod("web", "u1", "neta"))
			r := start(t, s).ready()
			c.fault.Verb, c.fault.Resource = "get", "network-attachment-definitions"
			s.Inject(c.fault)
			r.refused("web", "u1", c.want, "NetworkAttachmentDefinition default/neta: ")
			r.refused("web", "u1", c.want, c.text)
		})
	}

	none := kubetest.New(t)
	r := start(t, none).ready()
	none.Inject(kubetest.Fault{Verb: "get", Body: `{"kind":"Pod","apiVersion":"v1","metadata":{}}`})
	r.refused("web", "u1", cnierr.TryLater, "pod default/web: get pod default/web at ")

	s := kubetest.New(t)
	s.Apply(pod("web", "u1", "broken") + "---\nkind: NetworkAttachmentDefinition\nmetadata: {name: broken}\nspec: {config: {a: b}}\n")
	start(t, s).ready().refused("web", "u1", cnierr.Config, "NetworkAttachmentDefinition default/broken: spec.config: is not a string")
}

func TestReport(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(pod("web", "u1", ""))
	r := start(t, s).ready()
	web := planner.PodRef{Namespace: "default", Name: "web", UID: "u1"}
	set := func(string) string { return "[]" }
	if err := r.Annotate(t.Context(), web, plan.StatusAnnotation, set); err != nil || s.Annotation("default", "web", plan.StatusAnnotation) != "[]" {
		t.Errorf("got the error %v and the annotation %q, want []", err, s.Annotation("default", "web", plan.StatusAnnotation))
	}
	web.UID = "u2"
	if err := r.Annotate(t.Context(), web, plan.StatusAnnotation, set); code(err) != cnierr.TryLater || !strings.Contains(err.Error(), "the pod was replaced") {
		t.Errorf("another UID: %v", err)
	}
	web.Name = "none"
	if err := r.Annotate(t.Context(), web, plan.StatusAnnotation, set); code(err) != cnierr.TryLater {
		t.Errorf("no pod: %v", err)
	}
	s.Inject(kubetest.Fault{Verb: "patch", Status: 403})
	if err := r.Annotate(t.Context(), planner.PodRef{Namespace: "default", Name: "web", UID: "u1"}, plan.StatusAnnotation, func(string) string { return "[1]" }); code(err) != cnierr.Config ||
		!strings.Contains(err.Error(), "403 Forbidden: injected failure") {
		t.Errorf("forbidden: %v", err)
	}
	r.Emit(planner.PodRef{Namespace: "default", Name: "web", UID: "u1"}, planner.Event{Reason: "R", Message: "m"})
	r.stop()
	want := []kubetest.Event{{Type: "Warning", Reason: "R", Message: "m", Pod: "web", UID: "u1", Component: "weft"}}
	if d := cmp.Diff(want, s.Events("default")); d != "" {
		t.Error(d)
	}
}
