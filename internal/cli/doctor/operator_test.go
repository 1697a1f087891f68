// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestOperatorWithoutAReadyPod(t *testing.T) {
	for fields, findings := range map[string][]string{
		"metadata: {name: weft-operator, namespace: kube-system}, status: {replicas: 2}":                   {"warn operator: kube-system/weft-operator: has no ready pod"},
		"metadata: {name: weft-operator, namespace: kube-system}, status: {replicas: 2, readyReplicas: 1}": nil,
		"metadata: {name: weft-operator, namespace: tenant}":                                               nil,
	} {
		report, err := Cluster(t.Context(), doctortest.ServeObjects(t, doctortest.ReadyNode, doctortest.AgentPod("", "", ""), "{kind: Deployment, "+fields+"}"))
		if err != nil {
			t.Fatal(err)
		}
		doctortest.Expect(t, report, findings...)
	}
}

// The lab's TestManagedControlPlane has a real API server without a route to pods.
func TestWebhookIsBlamedOnlyAfterAFailedDial(t *testing.T) {
	for _, c := range []struct {
		code           int // 0 for no answer
		message        string
		warns, unknown bool
	}{
		{warns: true},
		{code: 503, message: "error trying to reach service: dial tcp 10.244.0.5:9443: connect: no route to host", warns: true},
		{code: 400, message: "Address is not allowed", warns: true},
		{code: 404, message: "not found"},
		{code: 403, message: `cannot get resource "services/proxy"`, unknown: true},
		{code: 503, message: `no endpoints available for service "weft-operator"`, unknown: true},
		{code: 400, message: "this gateway does not forward proxy requests", unknown: true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if got, want := r.Method+" "+r.URL.Path, "GET /api/v1/namespaces/weft/services/https:operator:webhook/proxy/doctor"; got != want {
				t.Errorf("got the request %s, want %s", got, want)
			}
			if c.code == 0 {
				<-r.Context().Done()
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(c.code)
			fmt.Fprintf(w, `{"kind":"Status","code":%d,"message":%q}`, c.code, c.message)
		}))
		t.Cleanup(server.Close)

		d := &ClusterDoctor{Report: NewReport(), api: rest.New(&rest.Config{Server: &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})}
		t.Cleanup(d.api.Close)
		patience := eventually.Timeout
		if c.code == 0 {
			patience = 50 * time.Millisecond
		}
		d.checkWebhook(t.Context(), "weft", "operator", patience)

		if (len(d.Checks) > 0) != c.warns || (len(d.Unseen) > 0) != c.unknown || d.Faulty() {
			t.Errorf("%+v: got %+v, and not checked: %q", c, d.Checks, d.Unseen)
		}
	}
}
