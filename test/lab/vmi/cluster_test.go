// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// Resources of KubeVirt's API.
const (
	vms        = "virtualmachines"
	vmis       = "virtualmachineinstances"
	migrations = "virtualmachineinstancemigrations"
)

// cluster is a namespace with one VM under KubeVirt's real control plane. It makes the API requests of
// the scheduler, the kubelet and virt-handler, which do not run.
type cluster struct {
	t              *testing.T
	ns             string
	pods           typedcorev1.PodInterface
	admin, handler dynamic.Interface
	start          time.Time
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, ns: lab.Namespace(t), start: time.Now()}
	config := lab.Cluster(t).Config()
	kube, err := kubernetes.NewForConfig(config)
	check(t, err)
	c.pods = kube.CoreV1().Pods(c.ns)
	c.admin, err = dynamic.NewForConfig(config)
	check(t, err)
	config.Impersonate.UserName = lab.KubeVirtAccount + "handler"
	c.handler, err = dynamic.NewForConfig(config)
	check(t, err)
	t.Cleanup(c.deleteVM)
	return c
}

// step logs progress with the elapsed time.
func (c *cluster) step(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%5.1f s: %s", time.Since(c.start).Seconds(), fmt.Sprintf(format, args...))
}

func (c *cluster) wait(what string, f func() error) {
	c.t.Helper()
	eventually.Within(c.t, booting, what, f)
}

func (c *cluster) resource(client dynamic.Interface, resource string) dynamic.ResourceInterface {
	return client.Resource(schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: resource}).Namespace(c.ns)
}

func (c *cluster) get(resource, name string) *unstructured.Unstructured {
	c.t.Helper()
	object, err := c.resource(c.admin, resource).Get(c.t.Context(), name, metav1.GetOptions{})
	check(c.t, err)
	return object
}

// await waits until the field at a dotted path has the wanted value.
func (c *cluster) await(resource, name, field, want string) {
	c.t.Helper()
	c.wait(fmt.Sprintf("%s of %s/%s to be %q", field, resource, name, want), func() error {
		object, err := c.resource(c.admin, resource).Get(c.t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if got, _, _ := unstructured.NestedString(object.Object, strings.Split(field, ".")...); got != want {
			return fmt.Errorf("it is %q; status: %v", got, object.Object["status"])
		}
		return nil
	})
}

// patch applies a JSON patch or a merge patch to the VM or its VMI, as soon as it succeeds.
func (c *cluster) patch(client dynamic.Interface, resource, patch string) {
	c.t.Helper()
	kind := types.MergePatchType
	if patch[0] == '[' {
		kind = types.JSONPatchType
	}
	c.wait("the patch "+patch, func() error {
		_, err := c.resource(client, resource).Patch(c.t.Context(), name, kind, []byte(patch), metav1.PatchOptions{})
		return err
	})
}

// schedule waits for virt-controller's next launcher pod and binds it to a node.
func (c *cluster) schedule(node string) (pod *corev1.Pod) {
	c.t.Helper()
	c.wait("a new launcher pod", func() error {
		list, err := c.pods.List(c.t.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName="})
		if err != nil || len(list.Items) == 0 {
			return errors.Join(err, errors.New("there is none"))
		}
		pod = &list.Items[0]
		return nil
	})
	binding := &corev1.Binding{Name: pod.Name, Target: corev1.ObjectReference{Name: node}}
	check(c.t, c.pods.Bind(c.t.Context(), binding, metav1.CreateOptions{}))
	return pod
}

// setPhase writes a pod's status.
func (c *cluster) setPhase(pod *corev1.Pod, phase corev1.PodPhase) {
	c.t.Helper()
	status := corev1.PodStatus{Phase: phase}
	if phase == corev1.PodRunning {
		status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}
	digest := "sha256:" + strings.Repeat("0", 64) // a migration's target needs that of each containerDisk
	for _, container := range pod.Spec.Containers {
		s := corev1.ContainerStatus{Name: container.Name, Image: container.Image, ImageID: digest, Ready: phase == corev1.PodRunning}
		if s.Ready {
			s.State.Running = &corev1.ContainerStateRunning{}
		} else {
			s.State.Terminated = &corev1.ContainerStateTerminated{}
		}
		status.ContainerStatuses = append(status.ContainerStatuses, s)
	}
	patch, err := json.Marshal(map[string]corev1.PodStatus{"status": status})
	check(c.t, err)
	_, err = c.pods.Patch(c.t.Context(), pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	check(c.t, err)
}

// runVMI waits until virt-controller has handed the VMI to its node, and reports that it runs.
func (c *cluster) runVMI() {
	c.t.Helper()
	c.await(vmis, name, "status.phase", "Scheduled")
	// Without the timestamp, virt-controller takes each restart for a failed start, and backs off.
	c.patch(c.handler, vmis, fmt.Sprintf(`{"status":{"phase":"Running","selinuxContext":"none","migrationTransport":"Unix",
		"phaseTransitionTimestamps":[{"phase":"Running","phaseTransitionTimestamp":%q}]}}`, time.Now().Format(time.RFC3339)))
}

// deleteVM deletes the VM and what the garbage collector would delete with it.
func (c *cluster) deleteVM() {
	c.t.Helper()
	ctx := context.WithoutCancel(c.t.Context())
	c.wait("the deletion of the VM", func() error {
		if err := c.pods.DeleteCollection(ctx, *metav1.NewDeleteOptions(0), metav1.ListOptions{}); err != nil {
			return err
		}
		var errs []error
		for _, resource := range []string{migrations, vms, vmis} {
			objects := c.resource(c.admin, resource)
			list, err := objects.List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			for _, object := range list.Items {
				if err := objects.Delete(ctx, object.GetName(), metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
					errs = append(errs, err, fmt.Errorf("%s/%s has the finalizers %q", resource, object.GetName(), object.GetFinalizers()))
				}
			}
		}
		return errors.Join(errs...)
	})
}
