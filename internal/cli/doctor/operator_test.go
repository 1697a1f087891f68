// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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

func TestServiceThatNoOperatorServes(t *testing.T) {
	const (
		warning = "nothing keeps the endpoints of these Services current: default/db"
		nad     = `{kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: default}, spec: {config: '{"cniVersion":"1.0.0","type":"other"}'}}`
		service = `{kind: Service, spec: {clusterIP: None}, metadata: {name: db, namespace: default,
			annotations: {k8s.v1.cni.cncf.io/service-network: lan, weftnet.github.io/selector: app=db}}}`
	)
	operator := func(flag string) string {
		return `{kind: Deployment, metadata: {name: weft-operator, namespace: kube-system}, spec: {template: {spec: {containers: [{command: [/weft-operator, ` + flag + `]}]}}}}`
	}
	for name, c := range map[string]struct {
		objects []string
		warns   bool
	}{
		"no operator":      {[]string{service}, true},
		"Services are off": {[]string{service, operator("--enable-ipam")}, true},
		"Services are on":  {[]string{service, operator("--enable-services")}, false},
		"no Service":       {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			objects := append([]string{doctortest.ReadyNode, doctortest.AgentPod("", "", ""), nad}, c.objects...)

			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, objects...))

			require.NoError(t, err)
			assert.Equal(t, c.warns, strings.Contains(printed(t, report), warning), printed(t, report))
		})
	}
}
