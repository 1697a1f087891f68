// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// The test binary is weft-planner-kube when it is started under that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "weft-planner-kube" {
		main()
	}
	os.Exit(kerneltest.MountMain(m))
}

const nads = `
kind: NetworkAttachmentDefinition
metadata: {name: neta}
spec: {config: '{"cniVersion":"1.0.0","type":"pb","n":9007199254740993}'}
---
kind: NetworkAttachmentDefinition
metadata: {name: netb, namespace: other}
spec: {config: '{"cniVersion":"1.0.0","type":"pc"}'}
`

// pod returns the manifest of pod default/name with UID u1.
func pod(name, networks string) string {
	return fmt.Sprintf("kind: Pod\nmetadata: {name: %s, uid: u1, annotations: {%s: %q}}\n", name, plan.NetworksAnnotation, networks)
}

// call is the planner process of one ADD.
type call struct {
	t      *testing.T
	server *kubetest.Server
	client *protocol.Client
	conf   []byte
	stderr bytes.Buffer
}

func start(t *testing.T, s *kubetest.Server, kubeconfig string, more map[string]any) *call {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "weft-planner-kube")
	if err := os.Symlink(self, path); err != nil {
		t.Fatal(err)
	}
	conf := map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni", "kubeconfig": kubeconfig, "kubeletDir": t.TempDir(),
		"delegates": []any{map[string]any{"cniVersion": "1.0.0", "name": "defnet", "type": "pa"}},
	}
	maps.Copy(conf, more)
	c := &call{t: t, server: s}
	if c.conf, err = json.Marshal(conf); err != nil {
		t.Fatal(err)
	}
	if c.client, err = protocol.Spawn(t.Context(), path, &c.stderr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.end)
	return c
}

// end closes the planner's input.
func (c *call) end() {
	if c.client == nil {
		return
	}
	_ = c.client.Close()
	c.client = nil
	if c.stderr.Len() > 0 {
		c.t.Errorf("stderr: %s", c.stderr.String())
	}
}

const long = 20 * time.Second

// short is for calls that run into their timeout. A loaded machine may need a second to start.
const short = 4 * time.Second

func (c *call) plan(pod string, timeout time.Duration) (*plan.Plan, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	return c.client.Plan(ctx, protocol.PlanRequest{Conf: c.conf, Sandbox: sandbox(pod)}, func(n plan.Need) plan.File {
		c.t.Errorf("asked for %s", n)
		return plan.File{}
	})
}

func sandbox(pod string) plan.Sandbox {
	return plan.Sandbox{
		ContainerID: "cid1",
		IfName:      "eth0",
		Netns:       "/run/netns/x",
		Args:        "K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + pod + ";K8S_POD_UID=u1",
	}
}

// report sends a successful result for every attachment, or failed if it is set.
func (c *call) report(p *plan.Plan, timeout time.Duration, failed *protocol.Error) error {
	req := protocol.ReportRequest{
		Conf:         c.conf,
		Sandbox:      sandbox(p.PodName),
		PodNamespace: p.PodNamespace,
		PodName:      p.PodName,
		PodUID:       p.PodUID,
		Error:        failed,
	}
	for i, a := range p.Attachments {
		if failed != nil {
			break
		}
		req.Attachments = append(req.Attachments, protocol.ReportAttachment{
			Network:    a.Network,
			IfName:     a.IfName,
			Default:    a.Default,
			CNIVersion: "1.0.0",
			Result: fmt.Appendf(nil, `{"cniVersion":"1.0.0","interfaces":[{"name":%q,"mac":"02:00:00:00:00:0%d","sandbox":"/n"}],"ips":[{"address":"10.%d.0.2/24","interface":0}]}`,
				a.IfName, i, i),
		})
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	return c.client.Report(ctx, req)
}

// status returns network-status as "name interface ip default" lines.
func status(t *testing.T, s *kubetest.Server, pod string) []string {
	t.Helper()
	text := s.Annotation("default", pod, plan.StatusAnnotation)
	if text == "" {
		return nil
	}
	var entries []struct {
		Name, Interface string
		IPs             []string
		Default         bool
	}
	if err := json.Unmarshal([]byte(text), &entries); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	var lines []string
	for _, e := range entries {
		lines = append(lines, fmt.Sprintf("%s %s %s %v", e.Name, e.Interface, strings.Join(e.IPs, ","), e.Default))
	}
	return lines
}

func wantError(t *testing.T, err error, code cnierr.Code, text string) {
	t.Helper()
	f, ok := errors.AsType[*cnierr.Error](err)
	if !ok || f.Code != code || !strings.Contains(f.Error(), text) {
		t.Errorf("error %v; want code %d with %s", err, code, text)
	}
}

var own = []string{"defnet eth0 10.0.0.2 true", "default/neta net1 10.1.0.2 false"}

// verbs lists the requests so far, such as "get pods web". It omits events, which are asynchronous.
func verbs(s *kubetest.Server) []string {
	var all []string
	for _, r := range s.Requests() {
		if r.Resource == "events" {
			continue
		}
		all = append(all, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", r.Verb, r.Resource, r.Name, r.Subresource)))
	}
	return all
}

// An ADD takes three requests, here with a client certificate. The pod is named like a system
// namespace, which must not matter.
func TestAdd(t *testing.T) {
	s := kubetest.New(t, kubetest.WithClientCertificates())
	s.Apply(nads + "---\n" + pod("kube-system", "neta"))
	c := start(t, s, s.Kubeconfig(nil), nil)
	p, err := c.plan("kube-system", long)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Attachments) != 2 || string(p.Attachments[1].Conf.Plugins[0].Conf) != `{"cniVersion":"1.0.0","type":"pb","n":9007199254740993}` ||
		!c.client.WantsReport() {
		t.Errorf("plan %+v, wants report: %v", p, c.client.WantsReport())
	}
	if err := c.report(p, long, nil); err != nil {
		t.Fatal(err)
	}
	c.end()
	if d := cmp.Diff(own, status(t, s, "kube-system")); d != "" {
		t.Error(d)
	}
	want := []string{"get pods kube-system", "get network-attachment-definitions neta", "patch pods kube-system status"}
	if d := cmp.Diff(want, verbs(s)); d != "" {
		t.Error(d)
	}
}

func TestPlanErrors(t *testing.T) {
	for name, c := range map[string]struct {
		fault   kubetest.Fault
		timeout time.Duration
		code    cnierr.Code // 0 = a plan
		text    string
	}{
		"unauthorized": {kubetest.Fault{Status: 401}, long, cnierr.Config, "pod default/web: get pod default/web at URL: server returned 401 Unauthorized: injected failure"},
		"forbidden":    {kubetest.Fault{Status: 403, Resource: "pods"}, long, cnierr.Config, "pod default/web: get pod default/web at URL: server returned 403 Forbidden: injected failure"},
		"forbidden NAD": {
			kubetest.Fault{Status: 403, Resource: "network-attachment-definitions"},
			long, cnierr.Config,
			"NetworkAttachmentDefinition default/neta: get NetworkAttachmentDefinition default/neta at URL: server returned 403 Forbidden",
		},
		"no pod":               {kubetest.Fault{Status: 404, Resource: "pods"}, long, cnierr.TryLater, "pod default/web: get pod default/web at URL: server returned 404 Not-Found"},
		"CRD missing":          {kubetest.Fault{Status: 404, Plain: true, Resource: "network-attachment-definitions"}, long, cnierr.Config, "server returned 404 Not-Found: 404 page"},
		"conflict":             {kubetest.Fault{Status: 409}, long, cnierr.TryLater, "server returned 409 Conflict"},
		"too many once":        {kubetest.Fault{Status: 429, Times: 1}, long, 0, ""},
		"too many":             {kubetest.Fault{Status: 429}, short, cnierr.TryLater, "timed out; last response: 429 Too Many Requests"},
		"unavailable":          {kubetest.Fault{Status: 503}, short, cnierr.TryLater, "timed out; last response: 503 Service Unavailable"},
		"unavailable for NADs": {kubetest.Fault{Status: 503, Resource: "network-attachment-definitions"}, short, cnierr.TryLater, "NetworkAttachmentDefinition default/neta: "},
		"unavailable once":     {kubetest.Fault{Status: 503, Times: 1}, long, 0, ""},
		"hang":                 {kubetest.Fault{Hang: true}, short, cnierr.TryLater, "pod default/web: get pod default/web at URL: timed out"},
		"a slow network":       {kubetest.Fault{Delay: 700 * time.Millisecond}, long, 0, ""},
		"redirect":             {kubetest.Fault{Redirect: "http://127.0.0.1:1"}, long, cnierr.Config, `refusing to follow a redirect: 307 to "http://127.0.0.1:1"`},
		"garbage":              {kubetest.Fault{Body: "<html>"}, long, cnierr.TryLater, "unexpected response; check that the address is a Kubernetes API server"},
		"hung up on once":      {kubetest.Fault{Drop: true, Times: 1}, long, 0, ""},
		"half a body once":     {kubetest.Fault{Truncate: true, Times: 1}, long, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := kubetest.New(t)
			s.Apply(nads + "---\n" + pod("web", "neta"))
			s.Inject(c.fault)
			run := start(t, s, s.Kubeconfig(nil), nil)

			p, err := run.plan("web", c.timeout)

			if c.code == 0 {
				if err != nil || len(p.Attachments) != 2 {
					t.Errorf("plan %+v, %v", p, err)
				}
				return
			}
			wantError(t, err, c.code, strings.Replace(c.text, "URL", s.URL(), 1))
		})
	}
}

func TestKubeconfigErrors(t *testing.T) {
	s := kubetest.New(t, kubetest.WithTLS())
	gone := kubetest.New(t)
	gone.Stop()
	for name, c := range map[string]struct {
		edit func(cluster, user map[string]any)
		code cnierr.Code
		text string
	}{
		"exec": {func(_, user map[string]any) { user["exec"] = map[string]any{"command": "x"} }, cnierr.Config, `: user "u": "exec" is not supported`},
		"no CA": {
			func(cluster, _ map[string]any) { delete(cluster, "certificate-authority-data") }, cnierr.Config,
			"tls: failed to verify certificate: x509: certificate signed by unknown authority",
		},
		"no token file": {func(_, user map[string]any) { user["tokenFile"] = "/none/of" }, cnierr.TryLater, "credentials cannot be read: open /none/of: no such file or directory"},
		"no listener":   {func(cluster, _ map[string]any) { cluster["server"] = gone.URL() }, cnierr.TryLater, "connect: connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := start(t, s, s.Kubeconfig(c.edit), nil).plan("web", short)
			wantError(t, err, c.code, c.text)
		})
	}
	_, err := start(t, s, "/none/of", nil).plan("web", long)
	wantError(t, err, cnierr.Config, "kubeconfig /none/of: open /none/of: no such file or directory")
	_, err = start(t, s, "", nil).plan("web", long)
	wantError(t, err, cnierr.Config, "configuration m: kubeconfig: is missing")
}

// A pod with a different UID is reread once and then rejected. A mirror pod matches its static pod.
func TestPodUID(t *testing.T) {
	another := strings.Replace(pod("web", "neta"), "u1", "u2", 1)
	for name, c := range map[string]struct {
		first, then string
		code        cnierr.Code
		gets        int
	}{
		"another pod":     {another, another, cnierr.TryLater, 2},
		"a recreated pod": {another, pod("web", "neta"), 0, 2},
		"a mirror pod": {
			"kind: Pod\nmetadata: {name: web, uid: m1, annotations: {kubernetes.io/config.source: file, kubernetes.io/config.hash: u1}}\n", "", 0, 1,
		},
		"another mirror pod": {
			"kind: Pod\nmetadata: {name: web, uid: m1, annotations: {kubernetes.io/config.source: file, kubernetes.io/config.hash: u2}}\n", "", cnierr.TryLater, 2,
		},
		"pod that only claims to be a mirror pod": {
			"kind: Pod\nmetadata: {name: web, uid: m1, annotations: {kubernetes.io/config.source: api, kubernetes.io/config.hash: u1}}\n", "", cnierr.TryLater, 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := kubetest.New(t)
			s.Apply(nads + "---\n" + c.first)
			s.Inject(kubetest.Fault{Verb: "get", Resource: "pods", Skip: 1, Times: 1, Before: func() { s.Apply(c.then) }})
			run := start(t, s, s.Kubeconfig(nil), nil)

			p, err := run.plan("web", long)

			if c.code != 0 {
				wantError(t, err, c.code, "pod default/web: metadata.uid: is ")
			} else if err != nil {
				t.Error(err)
			} else if err := run.report(p, long, nil); err != nil || len(status(t, s, "web")) != len(p.Attachments) {
				t.Errorf("status %q, %v", status(t, s, "web"), err)
			}
			run.end()
			if s.Count("get", "pods") != c.gets || c.code != 0 && s.Count("create", "events") != 0 {
				t.Errorf("requests %q", verbs(s))
			}
		})
	}
}

func TestTokenFileIsRotated(t *testing.T) {
	s := kubetest.New(t, kubetest.WithToken("t1"))
	s.Apply(nads + "---\n" + pod("web", "neta"))
	file := filepath.Join(t.TempDir(), "token")
	rotate := func(token string) {
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		s.SetTokens(token)
	}
	rotate("t1")
	c := start(t, s, s.Kubeconfig(func(_, user map[string]any) { delete(user, "token"); user["tokenFile"] = file }), nil)
	p, err := c.plan("web", long)
	if err != nil {
		t.Fatal(err)
	}
	rotate("t2")
	if err := c.report(p, long, nil); err != nil {
		t.Fatal(err)
	}
	if len(verbs(s)) != 3 {
		t.Errorf("requests %q", verbs(s))
	}
}
