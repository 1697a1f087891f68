// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

func TestDRAAgentWritesOnlyItsOwnSlices(t *testing.T) {
	kube := draCluster(t)
	conn := rest.AnonymousClientConfig(lab.Cluster(t).Config())
	conn.BearerToken = newNode(t, kube, "n1").token
	client, err := kubernetes.NewForConfig(conn)
	if err != nil {
		t.Fatal(err)
	}
	admin := kube.ResourceV1().ResourceSlices()
	agent := client.ResourceV1().ResourceSlices()
	dry := []string{metav1.DryRunAll}

	for i, c := range []struct{ node, driver, pool, refusal string }{
		{"n2", draDriver, "n2/fast", "the node that its token is bound to"},
		{"", draDriver, "n1/fast", "the node that its token is bound to"},
		{"n1", "gpu.example.com", "n1", "another driver"},
		{"n1", draDriver, "n1/fast", ""},
		{"n1", draDriver, "of-cilium", ""},
		{"n1", "renamed.example.com", "n1/fast", ""},
	} {
		slice := &resourceapi.ResourceSlice{
			Name: fmt.Sprint("policy-", i),
			Spec: resourceapi.ResourceSliceSpec{Driver: c.driver, NodeName: &c.node, Pool: resourceapi.ResourcePool{Name: c.pool, ResourceSliceCount: 1}},
		}
		if c.node == "" {
			slice.Spec.NodeName = nil
			slice.Spec.AllNodes = new(true)
		}
		want := func(verb string, write func() error) {
			t.Helper()
			eventually.NoError(t, fmt.Sprintf("the policy's verdict on %s of %+v", verb, c), func() error {
				if err := write(); (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
					return fmt.Errorf("got %w", err)
				}
				return nil
			})
		}

		want("create", func() error {
			_, err := agent.Create(t.Context(), slice, metav1.CreateOptions{DryRun: dry})
			return err
		})

		if slice, err = admin.Create(t.Context(), slice, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		(&draNode{t: t}).atEnd("a slice", func(ctx context.Context) error { return admin.Delete(ctx, slice.Name, metav1.DeleteOptions{}) })
		slice.Spec.Pool.Generation++
		want("update", func() error {
			_, err := agent.Update(t.Context(), slice, metav1.UpdateOptions{DryRun: dry})
			return err
		})
		want("delete", func() error { return agent.Delete(t.Context(), slice.Name, metav1.DeleteOptions{DryRun: dry}) })
	}
}

func TestDRAAgentCannotChangeAnAllocation(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	n := startNode(t, kube, "allocation-1")
	n.configure(trialConfig)
	trialClass(t, kube, ns, "[]")
	n.offers("0000-03-10-0", "0000-03-10-2", "0000-03-10-4", "0000-03-10-6")
	trialPods(t, ns, "one")
	stale, _ := bound(t, kube, ns, "one")
	conn := rest.AnonymousClientConfig(lab.Cluster(t).Config())
	conn.BearerToken = n.token
	client, err := kubernetes.NewForConfig(conn)
	if err != nil {
		t.Fatal(err)
	}
	admin := kube.ResourceV1().ResourceClaims(ns)
	agent := client.ResourceV1().ResourceClaims(ns)
	dry := metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}}

	for name, change := range map[string]func(*resourceapi.ResourceClaimStatus){
		"deallocate": func(s *resourceapi.ResourceClaimStatus) { *s = resourceapi.ResourceClaimStatus{} },
		"unreserve":  func(s *resourceapi.ResourceClaimStatus) { s.ReservedFor = nil },
		"reserve":    func(s *resourceapi.ResourceClaimStatus) { s.ReservedFor[0].UID = "another" },
	} {
		claim := stale.DeepCopy()
		change(&claim.Status)
		eventually.NoError(t, "the refusal of an agent's attempt to "+name, func() error {
			// From Kubernetes 1.36 on, the authorizer can refuse it before the policy does.
			_, err := agent.UpdateStatus(t.Context(), claim, dry)
			if !apierrors.IsForbidden(err) && (err == nil || !granular(t, kube)) {
				return fmt.Errorf("got %w", err)
			}
			return nil
		})
		if _, err := admin.UpdateStatus(t.Context(), claim, dry); err != nil {
			t.Errorf("an administrator cannot %s: %v", name, err)
		}
	}

	if err := n.prepare(stale); err != nil {
		t.Fatal(err)
	}
	eventually.NoError(t, "the agent to write status.devices", func() error {
		if got := claimOf(t, kube, ns, stale.Name); len(got.Status.Devices) != 1 {
			return fmt.Errorf("the status is %+v", got.Status)
		}
		return nil
	})
	// The agent retries only after a conflict, so a write that the scheduler has overtaken must not be refused.
	overtaken := claimOf(t, kube, ns, stale.Name)
	shared := overtaken.DeepCopy()
	shared.Status.ReservedFor = append(shared.Status.ReservedFor, resourceapi.ResourceClaimConsumerReference{APIGroup: "example.com", Resource: "jobs", Name: "two", UID: "two"})
	if _, err := admin.UpdateStatus(t.Context(), shared, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := agent.UpdateStatus(t.Context(), overtaken, dry); !apierrors.IsConflict(err) {
		t.Errorf("an overtaken write gets %v, want a conflict", err)
	}
	n.unprepare(stale)
}
