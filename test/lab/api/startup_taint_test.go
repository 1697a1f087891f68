// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/taint"
	"github.com/weftnet/weft/internal/wake"
	"github.com/weftnet/weft/test/lab"
)

const taintedNodes = `
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Node
    metadata: {name: taint-own, labels: {zone: a}}
    spec: &spec
      unschedulable: true
      taints:
        - {key: startup-taint.cluster-autoscaler.kubernetes.io/weft, effect: NoSchedule}
        - {key: example.com/dedicated, value: a, effect: NoSchedule}
  - {apiVersion: v1, kind: Node, metadata: {name: taint-other}, spec: *spec}
`

// taintRig has deploy/startup-taint installed, two tainted nodes, and a token of the agent on taint-own.
type taintRig struct {
	*policyRig
	token string
}

const removeTaint = `{"op":"remove","path":"/spec/taints/0"}`

func newTaintRig(t *testing.T) taintRig {
	t.Helper()
	r := taintRig{policyRig: &policyRig{t: t}}
	const dir = "--filename=../../../deploy/"
	r.kubectl("apply", dir+"rbac.yaml", dir+"startup-taint/rbac.yaml", dir+"startup-taint/policy.yaml")
	lab.Apply(t, taintedNodes)
	lab.Apply(t, lab.PodManifest(agentNamespace, "taint-own", nil, "nodeName: taint-own", "serviceAccountName: "+agentAccount))
	t.Cleanup(func() {
		r.kubectl("delete", dir+"startup-taint/rbac.yaml", dir+"startup-taint/policy.yaml")
		r.kubectl("delete", "--force", "--namespace="+agentNamespace, "pod/taint-own")
		r.kubectl("delete", "node", "taint-own", "taint-other")
	})
	create := []string{"create", "token", agentAccount, "--namespace=" + agentNamespace}
	r.token = r.kubectl(create...)
	eventually.NoError(t, "the policy to refuse a token without a node", func() error {
		return deniedWith(r.patch("taint-own", removeTaint), "its own node only")
	})
	r.token = r.kubectl(append(create, "--bound-object-kind=Pod", "--bound-object-name=taint-own")...)
	return r
}

func (r taintRig) config() *rest.Config {
	config := rest.AnonymousClientConfig(lab.Cluster(r.t).Config())
	config.BearerToken = r.token
	return config
}

// patch tries JSON patch operations as the agent, without storing the result.
func (r taintRig) patch(node, ops string, subresources ...string) error {
	_, err := kubernetes.NewForConfigOrDie(r.config()).CoreV1().Nodes().Patch(r.t.Context(), node, types.JSONPatchType, []byte("["+ops+"]"),
		metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, subresources...)
	return err
}

// The taint stays until the agent is ready, and is removed again when it returns. Other taints stay.
func TestStartupTaintIsRemovedOnceReady(t *testing.T) {
	const key = "startup-taint.cluster-autoscaler.kubernetes.io/weft"
	r := newTaintRig(t)
	api, err := client.New(r.config())
	if err != nil {
		t.Fatal(err)
	}
	var ready atomic.Bool
	asked := wake.New()
	remover := taint.NewRemover(api, "taint-own", key, func() bool { asked.Raise(); return ready.Load() }, slog.New(slog.NewTextHandler(t.Output(), nil)))

	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		if err := remover.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	has := func(node string, want bool) error {
		if keys := r.kubectl("get", "node", node, "--output=jsonpath={.spec.taints[*].key}"); strings.Contains(keys, key) != want || !strings.Contains(keys, "dedicated") {
			return fmt.Errorf("node %s has the taints %s; want dedicated, and the startup taint: %t", node, keys, want)
		}
		return nil
	}

	<-asked // the watch has delivered the node
	if err := has("taint-own", true); err != nil {
		t.Fatal(err)
	}

	ready.Store(true)
	remover.Wake()
	eventually.NoError(t, "the taint to be removed", func() error { return has("taint-own", false) })

	r.kubectl("taint", "node", "taint-own", key+":NoSchedule", key+"=true:NoExecute")
	eventually.NoError(t, "both new taints to be removed", func() error { return errors.Join(has("taint-own", false), has("taint-other", true)) })
}

// The agent's token can remove the startup taint from its own node, and change nothing else.
func TestStartupTaintPolicy(t *testing.T) {
	r := newTaintRig(t)
	const remove, otherTaint, otherField = removeTaint, "may remove the taint startup-taint", "change nothing else"
	if err := deniedWith(r.patch("taint-other", remove), "its own node only"); err != nil {
		t.Errorf("another node: %v", err)
	}
	if err := deniedWith(r.patch("taint-own", remove, "status"), `cannot patch resource "nodes/status"`); err != nil {
		t.Errorf("status: %v", err)
	}
	for ops, denial := range map[string]string{
		remove: "",
		`{"op":"remove","path":"/spec/taints/1"}`:                                                 otherTaint,
		`{"op":"remove","path":"/spec/taints"}`:                                                   otherTaint,
		`{"op":"replace","path":"/spec/taints/0/effect","value":"NoExecute"}`:                     otherTaint,
		remove + `,{"op":"replace","path":"/spec/taints/0/value","value":"b"}`:                    otherTaint,
		remove + `,{"op":"add","path":"/spec/taints/-","value":{"key":"a","effect":"NoExecute"}}`: otherTaint,
		remove + `,{"op":"remove","path":"/spec/unschedulable"}`:                                  otherField,
		remove + `,{"op":"add","path":"/spec/providerID","value":"a://b"}`:                        otherField,
		remove + `,{"op":"replace","path":"/metadata/labels/zone","value":"b"}`:                   otherField,
		remove + `,{"op":"remove","path":"/metadata/labels"}`:                                     otherField,
		remove + `,{"op":"add","path":"/metadata/annotations/a","value":"b"}`:                     otherField,
		remove + `,{"op":"add","path":"/metadata/finalizers","value":["example.com/keep"]}`:       otherField,
	} {
		if err := deniedWith(r.patch("taint-own", ops), denial); err != nil {
			t.Errorf("the policy's verdict on the patch %s: %v", ops, err)
		}
	}
}
