// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
)

// Pod annotations.
const (
	networksAnnotation = "k8s.v1.cni.cncf.io/networks"
	statusAnnotation   = "k8s.v1.cni.cncf.io/network-status"
)

// The default timeout allows for a heavily loaded host.
const (
	limit    = 3 * time.Minute
	interval = 200 * time.Millisecond
)

var nadResource = schema.GroupVersionResource{
	Group:    "k8s.cni.cncf.io",
	Version:  "v1",
	Resource: "network-attachment-definitions",
}

// installed installs Weft once per test binary.
var installed = sync.OnceValue(func() error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), 2*limit, errors.New("timed out installing Weft"))
	defer cancel()
	return theCluster.InstallWeft(ctx)
})

// theCluster is set by newRig for installed, which has no testing.T to call lab.Cluster with.
var theCluster *lab.ControlPlane

// rig is a test fixture: a namespace and the first node, with deploy/ installed. Its cleanup deletes
// the pods and verifies that they leave nothing on the node.
type rig struct {
	t     *testing.T
	cp    *lab.ControlPlane
	node  *lab.Node
	kube  *kubernetes.Clientset
	nads  dynamic.NamespaceableResourceInterface
	ns    string
	start time.Time

	configured bool          // the agent config has been changed
	timeout    time.Duration // for wait
}

// newRig creates the fixture. Tests that use it cannot run in parallel, because the leak check covers
// the whole node.
func newRig(t *testing.T) *rig {
	t.Helper()
	theCluster = lab.Cluster(t)
	r := &rig{t: t, cp: theCluster, node: theCluster.Nodes()[0], start: time.Now(), timeout: limit}
	if err := installed(); err != nil {
		t.Fatal("install weft: ", err)
	}
	var err error
	if r.kube, err = kubernetes.NewForConfig(r.cp.Config()); err != nil {
		t.Fatal(err)
	}
	client, err := dynamic.NewForConfig(r.cp.Config())
	if err != nil {
		t.Fatal(err)
	}
	r.nads = client.Resource(nadResource)
	t.Cleanup(r.clean) // runs after the namespace is deleted
	r.ns = lab.Namespace(t)
	t.Cleanup(r.keepLogs) // runs before
	r.agentReady()
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// step logs progress with the elapsed time.
func (r *rig) step(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%5.1f s: %s", time.Since(r.start).Seconds(), fmt.Sprintf(format, args...))
}

// wait polls f until it succeeds, and fails the test with its last error on timeout.
func (r *rig) wait(what string, f func() error) {
	r.t.Helper()
	eventually.Within(r.t, r.timeout, what, f)
}

// kubectl runs kubectl in the test's namespace.
func (r *rig) kubectl(args ...string) string {
	r.t.Helper()
	out, err := r.cp.Kubectl(r.t.Context(), "", append([]string{"--namespace=" + r.ns}, args...)...)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// podSpec returns a busybox pod on the rig's node, with no termination grace period.
func (r *rig) podSpec(name, networks string, change ...func(*corev1.Pod)) *corev1.Pod {
	pod := &corev1.Pod{
		Namespace: r.ns, Name: name,
		Spec: corev1.PodSpec{
			NodeName:                      r.node.Name,
			TerminationGracePeriodSeconds: new(int64(0)),
			EnableServiceLinks:            new(false),
			AutomountServiceAccountToken:  new(false),
			Containers:                    []corev1.Container{{Name: "main", Image: image.BusyboxName}},
		},
	}
	if networks != "" {
		pod.Annotations = map[string]string{networksAnnotation: networks}
	}
	for _, f := range change {
		f(pod)
	}
	return pod
}

// create creates a pod with the given networks annotation, which may be empty. It does not wait.
func (r *rig) create(name, networks string, change ...func(*corev1.Pod)) *corev1.Pod {
	r.t.Helper()
	pod, err := r.kube.CoreV1().Pods(r.ns).Create(r.t.Context(), r.podSpec(name, networks, change...), metav1.CreateOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return pod
}

// get reads a pod.
func (r *rig) get(name string) *corev1.Pod {
	r.t.Helper()
	pod, err := r.kube.CoreV1().Pods(r.ns).Get(r.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return pod
}

// running waits until pods are Ready and returns the last one.
func (r *rig) running(names ...string) (last *corev1.Pod) {
	r.t.Helper()
	for _, name := range names {
		r.wait("pod "+name+" to run", func() error {
			pod, err := r.kube.CoreV1().Pods(r.ns).Get(r.t.Context(), name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			last = pod
			for _, c := range pod.Status.Conditions {
				if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue {
					return nil
				}
			}
			return fmt.Errorf("phase %s, last event: %s", pod.Status.Phase, r.lastEvent(name))
		})
	}
	return last
}

// remove deletes pods and waits until they are gone.
func (r *rig) remove(names ...string) {
	r.t.Helper()
	for _, name := range names {
		err := r.kube.CoreV1().Pods(r.ns).Delete(r.t.Context(), name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			r.t.Fatal(err)
		}
	}
	r.gone(names...)
}

// gone waits until the pods no longer exist.
func (r *rig) gone(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.wait("the deletion of pod "+name, func() error {
			pod, err := r.kube.CoreV1().Pods(r.ns).Get(r.t.Context(), name, metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil
			}
			if err != nil {
				return err
			}
			return fmt.Errorf("phase %s, last event: %s", pod.Status.Phase, r.lastEvent(name))
		})
	}
}

// nad creates or updates a NAD in the test's namespace.
func (r *rig) nad(name, config string) { r.t.Helper(); r.nadIn(r.ns, name, config) }

func (r *rig) nadIn(namespace, name, config string) {
	r.t.Helper()
	nads := r.nads.Namespace(namespace)
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"name": name},
		"spec":     map[string]any{"config": config},
	}}
	_, err := nads.Create(r.t.Context(), object, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		var patch []byte
		if patch, err = json.Marshal(map[string]any{"spec": map[string]any{"config": config}}); err == nil {
			_, err = nads.Patch(r.t.Context(), name, "application/merge-patch+json", patch, metav1.PatchOptions{})
		}
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// deleteNAD deletes a NAD from the test's namespace.
func (r *rig) deleteNAD(name string) {
	r.t.Helper()
	if err := r.nads.Namespace(r.ns).Delete(r.t.Context(), name, metav1.DeleteOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

// status parses the network-status annotation. It returns nil if there is none.
func (r *rig) status(pod *corev1.Pod) []netStatus {
	r.t.Helper()
	text, ok := pod.Annotations[statusAnnotation]
	if !ok {
		return nil
	}
	var all []netStatus
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		r.t.Fatalf("network-status of pod %s: %v in %s", pod.Name, err, text)
	}
	return all
}

// netStatus is one element of network-status.
type netStatus struct {
	Name      string   `json:"name"`
	Interface string   `json:"interface"`
	IPs       []string `json:"ips"`
	MAC       string   `json:"mac"`
	Default   bool     `json:"default"`
	Gateway   []string `json:"gateway"`
	MTU       int      `json:"mtu"`
}

// events returns a pod's events, unsorted.
func (r *rig) events(pod string) ([]corev1.Event, error) {
	list, err := r.kube.CoreV1().Events(r.ns).List(r.t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + pod})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// lastEvent formats a pod's most recent event.
func (r *rig) lastEvent(pod string) string {
	events, err := r.events(pod)
	if err != nil {
		return err.Error()
	}
	last, text := time.Time{}, "none"
	for _, e := range events {
		if at := e.LastTimestamp.Time; !at.Before(last) {
			last, text = at, e.Type+" "+e.Reason+": "+e.Message
		}
	}
	return text
}

// event waits for a Warning event from Weft whose message contains all parts.
func (r *rig) event(pod string, parts ...string) corev1.Event {
	r.t.Helper()
	return r.anyEvent(func(e corev1.Event) bool { return e.Source.Component == "weft" }, pod, parts)
}

// kubeletEvent is like event, for events from the kubelet.
func (r *rig) kubeletEvent(pod string, parts ...string) corev1.Event {
	r.t.Helper()
	return r.anyEvent(func(e corev1.Event) bool { return e.Source.Component == "kubelet" }, pod, parts)
}

func (r *rig) anyEvent(own func(corev1.Event) bool, pod string, parts []string) (found corev1.Event) {
	r.t.Helper()
	r.wait(fmt.Sprintf("an event of pod %s with %q", pod, parts), func() error {
		events, err := r.events(pod)
		if err != nil {
			return err
		}
		seen := map[string]bool{}
		for _, e := range events {
			if e.Type == corev1.EventTypeWarning && own(e) && containsAll(e.Message, parts) {
				found = e
				return nil
			}
			seen[e.Source.Component+" "+e.Reason+": "+e.Message] = true
		}
		return fmt.Errorf("its events are %q", slices.Sorted(maps.Keys(seen)))
	})
	return found
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(text, p) })
}

// exec runs a command in a pod through the API server and the kubelet.
func (r *rig) exec(pod string, args ...string) string {
	r.t.Helper()
	return r.kubectl(append([]string{"exec", pod, "--"}, args...)...)
}

// keepLogs saves the state of the cluster and the node next to the lab's logs if the test failed.
func (r *rig) keepLogs() {
	if !r.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx(), time.Minute)
	defer cancel()
	var b strings.Builder
	for _, args := range [][]string{
		{"get", "pods", "--all-namespaces", "--output=wide"},
		{"describe", "pods", "--namespace=" + r.ns},
		{"get", "events", "--namespace=" + r.ns},
		{"get", "network-attachment-definitions", "--all-namespaces", "--output=yaml"},
	} {
		out, err := r.cp.Kubectl(ctx, "", args...)
		fmt.Fprintf(&b, "# kubectl %s (%v)\n%s\n", strings.Join(args, " "), err, out)
	}
	const look = `cd /; tail -n +1 /var/log/pods/kube-system_weft-agent*/*/*.log /etc/cni/net.d/* 2>&1
		ls -laR /var/lib/weft /var/lib/cni /run/netns; tail -n +1 /var/lib/weft/attachments/*
		ip -d address; ip route; ps -ef`
	out, err := r.node.Exec(ctx, "sh", "-c", look)
	fmt.Fprintf(&b, "# the node (%v)\n%s\n", err, out)
	name := strings.ReplaceAll(r.t.Name(), "/", "-") + ".txt"
	if err := os.WriteFile(filepath.Join(r.node.Logs, name), []byte(b.String()), 0o644); err != nil {
		r.t.Log(err)
	}
	id := filepath.Base(r.cp.Dir)
	kept := filepath.Join(filepath.Dir(filepath.Dir(r.cp.Dir)), "logs", id)
	r.t.Logf("diagnostics are in %s/%s/%s, next to the component logs", kept, r.node.Name, name)
}
