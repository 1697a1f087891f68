// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

// refusingPolicy takes a name, an operation, a resource, a further condition and a reason. It also refuses a marked dry
// run, which shows that it is in force.
const refusingPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: %[1]s}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: ["*"], apiVersions: ["*"], operations: [%[2]s], resources: [%[3]s]}
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps], resourceNames: [%[1]s]}
  matchConditions:
    - name: weft
      expression: request.dryRun || (request.userInfo.username.contains(':weft-') && %[4]s)
  validations: [{expression: "false", message: the company forbids %[1]s, reason: %[5]s}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: %[1]s}
spec: {policyName: %[1]s, validationActions: [Deny]}
`

// A refusedWrite is one kind of object that the agent or the operator writes.
type refusedWrite struct {
	name, operation, resource string
	condition                 string              // CEL
	reason                    metav1.StatusReason // Forbidden by default
	cause                     func()
	command                   string // that must quote the refusal; doctor --cluster by default
}

func TestRefusedWrites(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.reachWebhooks()
	r.servesVMIs()
	r.installChart("--set=ipam.enabled=true,services.enabled=true,placement.enabled=true,startupTaint.enabled=true",
		"--set=networkDriver.enabled=true,vmi.mode=report,operator.replicas=1")
	r.nad("data", leasedData)
	apply := func(manifest string) func() { return func() { lab.Apply(t, manifest, "--namespace="+r.ns) } }
	inNamespace := func(name string) string { return "request.namespace == '" + name + "'" }
	explain := "weft explain pod " + r.ns + "/"

	shell := lab.NewShell(t, r.ns)
	for _, w := range []refusedWrite{
		{name: "network-status", operation: "UPDATE", resource: "pods/status", condition: inNamespace(r.ns), cause: func() { r.create("a", "data") }, command: explain + "a"},
		{
			name: "invalid-status", operation: "UPDATE", resource: "pods/status", condition: inNamespace(r.ns), reason: metav1.StatusReasonInvalid,
			cause: func() { r.create("b", "data") }, command: explain + "b",
		},
		{name: "leases", operation: "CREATE", resource: "addressleases", cause: func() { r.create("c", "data") }, command: explain + "c"},
		{name: "claims", operation: "CREATE", resource: "ipamclaims", cause: apply(statefulSet("db", "data", "")), command: explain + "db-0"},
		{name: "releases", operation: "DELETE", resource: "addressleases", cause: func() { r.remove(r.running("a").Name) }},
		{name: "endpoints", operation: "CREATE", resource: "endpointslices", cause: apply(dataService), command: "kubectl describe service db"},
		{name: "labels", operation: "UPDATE", resource: "nodes", cause: apply(onHostLink("first", "data"))},
		{name: "taint", operation: "UPDATE", resource: "nodes", cause: func() { r.kubectl("taint", "node", r.node.Name, startupTaint+":NoSchedule") }},
		{name: "vm-reports", operation: "CREATE", resource: "vminetworkreports", cause: apply(fmt.Sprintf(vmObject, r.ns, r.node.Name, "launcher"))},
		{name: "node-configurations", operation: "CREATE", resource: "ciliumnetworkdrivernodeconfigs", cause: apply(clusterConfigWith("first"))},
		{name: "node-status", operation: "UPDATE", resource: "ciliumnetworkdrivernodeconfigs/status", cause: apply(clusterConfigWith("second"))},
		{name: "devices", operation: "CREATE", resource: "resourceslices", cause: apply(clusterConfigWith("third"))},
		{name: "node-report", operation: "UPDATE", resource: "pods/status", condition: inNamespace(agentNamespace), cause: apply(onHostLink("second", "other"))},
	} {
		r.wantQuoted(shell, w)
	}

	r.kubectl("delete", "statefulsets,pods,services,ciliumnetworkdriverclusterconfigs,network-attachment-definitions", "--all")
	r.kubectl("wait", "--for=delete", "addressleases,ciliumnetworkdrivernodeconfigs", "--all", "--timeout=3m")
	r.kubectl("delete", "events", "--namespace="+agentNamespace, "--field-selector=reason=WriteRefused")
}

func (r *rig) wantQuoted(shell lab.Shell, w refusedWrite) {
	refusal := "the company forbids " + w.name
	lab.Apply(r.t, fmt.Sprintf(refusingPolicy, w.name, w.operation, w.resource, cmp.Or(w.condition, "true"), cmp.Or(w.reason, metav1.StatusReasonForbidden)))
	defer r.kubectl("delete", "validatingadmissionpolicybinding,validatingadmissionpolicy", w.name)
	quotes := func(command string) (out string) {
		r.wait(command+" to quote "+refusal, func() error {
			out, _ = shell.Run(r.ctx(), command+" 2>&1 || sleep 1")
			if !strings.Contains(strings.Join(strings.Fields(out), " "), refusal) {
				return errors.New(out)
			}
			return nil
		})
		return out
	}
	quotes("kubectl create configmap --dry-run=server " + w.name)

	w.cause()
	out := quotes(cmp.Or(w.command, "weft doctor --cluster"))

	if wrong := regexp.MustCompile(`healthy|RBAC`).FindString(out); wrong != "" {
		r.t.Errorf("%s: want no %q in:\n%s", w.name, wrong, out)
	}
	r.step("%s:\n%s", w.name, out)
}

const leasedData = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"10.84.0.0/24","sticky":true}}`

const dataService = `
apiVersion: v1
kind: Service
metadata: {name: db, annotations: {k8s.v1.cni.cncf.io/service-network: data, weftnet.github.io/selector: app=db}}
spec: {clusterIP: None}`

func clusterConfigWith(pool string) string {
	return `
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverClusterConfig
metadata: {name: all}
spec: {spec: {deviceManagerConfigs: {sriov: {enabled: true}}, pools: [{name: ` + pool + `, filter: {deviceManagers: [sr-iov]}}]}}`
}

// The webhooks accept connections and never answer, as behind a firewall that drops packets.
func TestIgnoredWebhooksOnlyDelayWeft(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.installChart("--set=ipam.enabled=true,startupTaint.enabled=true,operator.replicas=1,operator.webhook.enabled=false")
	r.nad("data", leasedData)
	url, authority, stop, err := r.cp.Webhook(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	r.must(err)
	defer stop()
	for _, kind := range []string{"Mutating", "Validating"} {
		lab.Apply(t, fmt.Sprintf(deadWebhook, kind, url, base64.StdEncoding.EncodeToString(authority)))
	}
	remove := sync.OnceFunc(func() { r.kubectl("delete", "mutatingwebhookconfiguration,validatingwebhookconfiguration", "dead") })
	defer remove()
	r.wait("both webhooks to be in force", func() error {
		start := time.Now()
		r.kubectl("create", "configmap", "probe", "--dry-run=server")
		if took := time.Since(start); took < 20*time.Second {
			return fmt.Errorf("a write takes only %s", took)
		}
		return nil
	})

	r.kubectl("taint", "node", r.node.Name, startupTaint+":NoSchedule")
	r.create("web", "data", func(p *corev1.Pod) { p.Spec.NodeName = "" })
	lab.Apply(t, statefulSet("db", "data", ""), "--namespace="+r.ns)
	r.running("web")
	r.exec("web", "ping", "-c1", r.address(r.running("db-0"), "net1", "10.84.0."))

	remove()
	r.kubectl("delete", "statefulsets,pods", "--all")
	r.kubectl("wait", "--for=delete", "addressleases", "--all", "--timeout=3m")
}

const deadWebhook = `
apiVersion: admissionregistration.k8s.io/v1
kind: %sWebhookConfiguration
metadata: {name: dead}
webhooks:
  - name: dead.company.example
    clientConfig: {url: %q, caBundle: %s}
    rules: [{apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"], operations: [CREATE, UPDATE, DELETE]}]
    matchConditions: [{name: agent, expression: "request.dryRun || request.userInfo.username.endsWith(':weft-agent')"}]
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 10
`
