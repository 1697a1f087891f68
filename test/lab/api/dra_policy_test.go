// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	resourceapi "k8s.io/api/resource/v1"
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
	admin, agent, dry := kube.ResourceV1().ResourceSlices(), client.ResourceV1().ResourceSlices(), []string{metav1.DryRunAll}
	for i, c := range []struct{ node, driver, pool, refusal string }{
		{"n2", draDriver, "n2/fast", "the node that its token is bound to"},
		{"", draDriver, "n1/fast", "the node that its token is bound to"},
		{"n1", "gpu.example.com", "n1", "another driver"},
		{"n1", draDriver, "n1/fast", ""},
		{"n1", draDriver, "of-cilium", ""},
		{"n1", "renamed.example.com", "n1/fast", ""},
	} {
		slice := &resourceapi.ResourceSlice{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("policy-", i)},
			Spec:       resourceapi.ResourceSliceSpec{Driver: c.driver, NodeName: &c.node, Pool: resourceapi.ResourcePool{Name: c.pool, ResourceSliceCount: 1}},
		}
		if c.node == "" {
			slice.Spec.NodeName, slice.Spec.AllNodes = nil, new(true)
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
