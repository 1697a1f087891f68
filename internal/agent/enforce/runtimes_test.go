// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// inRuntime returns a selected pod whose RuntimeClass "secure" has this handler.
func inRuntime(t *testing.T, handler string) *pod {
	t.Helper()
	p := newNode(t).newPod("a")
	p.server.Apply(`{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: secure, namespace: ""}, handler: ` + handler + `}`)
	p.change(func(pod *corev1.Pod) { pod.Spec.RuntimeClassName = new("secure") })
	p.putPolicy("deny", "lan", denyAll)
	return p
}

func TestPodIsJudgedByItsRuntimesHandler(t *testing.T) {
	for handler, refused := range map[string]bool{"kata-qemu": true, "nvidia": false} {
		t.Run(handler, func(t *testing.T) {
			p := inRuntime(t, handler)
			p.begin(record.Body{}, attached("default/lan", "net1"))

			err := p.start().Ensure(t.Context(), p.key())

			if refused {
				assert.ErrorContains(t, err, "RuntimeClass secure has the handler kata-qemu")
			} else {
				assert.NoError(t, err)
			}
		})
	}
}

// An agent can be newer than its RBAC rules.
func TestGPUPodStartsIfRuntimeClassesAreForbidden(t *testing.T) {
	p := inRuntime(t, "nvidia")
	p.server.Inject(kubetest.Fault{Resource: "runtimeclasses", Status: http.StatusForbidden})
	p.begin(record.Body{}, attached("default/lan", "net1"))

	assert.NoError(t, p.start().Ensure(t.Context(), p.key()))
}

func TestRunningGPUPodIsNoFaultWhileRuntimeClassesCannotBeListed(t *testing.T) {
	p := inRuntime(t, "nvidia")
	p.server.Inject(kubetest.Fault{Resource: "runtimeclasses", Status: http.StatusServiceUnavailable})
	p.record(record.Body{}, attached("default/lan", "net1"))
	a := p.start()

	eventually.NoError(t, "the pod's filter", func() error { return a.Ensure(t.Context(), p.key()) })

	p.awaitFiltered("net1")
}
