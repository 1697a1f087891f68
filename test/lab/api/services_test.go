// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/realistic"
)

const (
	serviceNetwork  = "k8s.v1.cni.cncf.io/service-network"
	serviceSelector = "weftnet.github.io/selector"
)

// servicesRig has a node and the dual-stack NAD data. The test plays the kubelet and the agent.
type servicesRig struct {
	*operatorWorld
	ns string
}

func newServicesRig(t testing.TB) *servicesRig {
	t.Helper()
	r := &servicesRig{newOperatorWorld(t), lab.Namespace(t)}
	const dir = "--filename=../../../deploy/"
	r.kubectl("", "apply", dir+"services/rbac.yaml", dir+"services/policy.yaml", dir+"ipam/rbac.yaml", dir+"ipam/crd-addressleases.yaml")
	r.kubectl("", "wait", "--for=condition=Established", "crd", "--all")
	t.Cleanup(func() { r.kubectl("", "delete", dir+"services/rbac.yaml") }) // other tests check the operator's permissions
	r.node("n1", nil)
	r.network("10.1.0.0/16")
	return r
}

func (r *servicesRig) kubectl(input string, args ...string) string {
	r.t.Helper()
	if args[0] != "apply" && args[0] != "delete" || !strings.HasPrefix(args[1], "--filename=..") {
		args = append(args, "--namespace="+r.ns)
	}
	out, err := lab.Cluster(r.t).Kubectl(context0(), input, args...)
	r.must(err)
	return out
}

func (r *servicesRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *servicesRig) network(subnet string) {
	r.t.Helper()
	r.kubectl(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: data}, spec: {config:
  '{"type":"macvlan","ipam":{"type":"host-local","ranges":[[{"subnet":"`+subnet+`"}],[{"subnet":"fd00::/64"}]]}}'}}`, "apply", "--filename=-")
}

// service returns a headless Service on data for the pods of an app.
func (r *servicesRig) service(app string) *corev1.Service {
	return &corev1.Service{
		Name: app, Annotations: map[string]string{serviceNetwork: "data", serviceSelector: "app=" + app},
		Spec: corev1.ServiceSpec{ClusterIP: "None", Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromString("sql")}}},
	}
}

func (r *servicesRig) create(s *corev1.Service) {
	r.t.Helper()
	_, err := r.kube.CoreV1().Services(r.ns).Create(r.t.Context(), realistic.Service(s), metav1.CreateOptions{})
	r.must(err)
}

func (r *servicesRig) networkStatus(ips string) string {
	return `[{"name":"primary","ips":["10.244.0.9"],"default":true},{"name":"` + r.ns + `/data","ips":["` + strings.ReplaceAll(ips, " ", `","`) + `"]}]`
}

// pod creates a pod as a StatefulSet would, with ips on data.
func (r *servicesRig) pod(app, name, ips string, ready corev1.ConditionStatus) *corev1.Pod {
	r.t.Helper()
	pod, err := r.kube.CoreV1().Pods(r.ns).Create(r.t.Context(), realistic.Pod(&corev1.Pod{
		Name:        name,
		Labels:      map[string]string{"app": app},
		Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "data", networkStatus: r.networkStatus(ips)},
		Spec: corev1.PodSpec{
			NodeName:                      "n1",
			Hostname:                      name,
			Subdomain:                     app,
			TerminationGracePeriodSeconds: new(int64(0)),
			Containers:                    []corev1.Container{{Name: "c", Image: "unused", Ports: []corev1.ContainerPort{{Name: "sql", ContainerPort: 5432}}}},
		},
	}), metav1.CreateOptions{})
	r.must(err)
	return r.setStatus(pod, corev1.PodRunning, ready)
}

func (r *servicesRig) setStatus(pod *corev1.Pod, phase corev1.PodPhase, ready corev1.ConditionStatus) *corev1.Pod {
	r.t.Helper()
	pod.ResourceVersion = ""
	pod.Status.Phase = phase
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
	pod.Status.PodIP = "10.244.0.9"
	pod.Status.PodIPs = []corev1.PodIP{{IP: "10.244.0.9"}}
	pod, err := r.kube.CoreV1().Pods(r.ns).UpdateStatus(r.t.Context(), pod, metav1.UpdateOptions{})
	r.must(err)
	return pod
}

// wantEndpoints waits for endpoints of the form "HOSTNAME ADDRESS:PORT READY".
func (r *servicesRig) wantEndpoints(service string, want ...string) {
	r.t.Helper()
	inTime(r.t, "the endpoints of "+service, func() error {
		list, err := r.kube.DiscoveryV1().EndpointSlices(r.ns).List(r.t.Context(), metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
		r.must(err)
		var got []string
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				got = append(got, fmt.Sprintf("%s %s:%d %t", *e.Hostname, strings.Join(e.Addresses, ","), *slice.Ports[0].Port, *e.Conditions.Ready))
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func (r *servicesRig) wantEvent(service, text string) {
	r.t.Helper()
	inTime(r.t, "an event on "+service, func() error {
		list, err := r.kube.CoreV1().Events(r.ns).List(r.t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + service})
		r.must(err)
		if !slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return e.Type == "Warning" && strings.Contains(e.Message, text) }) {
			return fmt.Errorf("got %v, want a warning with %q", list.Items, text)
		}
		return nil
	})
}

func TestServiceEndpointsFollowPods(t *testing.T) {
	r := newServicesRig(t)
	operate(t, "--enable-services", "--enable-ipam").ready()
	r.create(r.service("db"))
	r.pod("web", "web-0", "10.1.0.99", "True")
	first := r.pod("db", "db-0", "10.1.0.1 fd00::1", "False")
	r.wantEndpoints("db", "db-0 10.1.0.1:5432 false", "db-0 fd00::1:5432 false")
	first = r.setStatus(first, corev1.PodRunning, "True")
	r.wantEndpoints("db", "db-0 10.1.0.1:5432 true", "db-0 fd00::1:5432 true")

	t.Log("hot-unplug and hot-plug")
	r.kubectl("", "annotate", "--overwrite", "pod/db-0", `k8s.v1.cni.cncf.io/network-status=[{"name":"primary","ips":["10.244.0.9"]}]`)
	r.wantEndpoints("db")
	first.Annotations["k8s.v1.cni.cncf.io/network-status"] = r.networkStatus("10.1.0.2")
	first = r.setStatus(first, corev1.PodRunning, "True")
	r.wantEndpoints("db", "db-0 10.1.0.2:5432 true")

	t.Log("a migration's target shares the address until the source has completed")
	r.pod("db", "target", "10.1.0.2", "True")
	r.pod("db", "witness", "10.1.0.3", "True")
	r.wantEndpoints("db", "db-0 10.1.0.2:5432 true", "witness 10.1.0.3:5432 true")
	r.setStatus(first, corev1.PodSucceeded, "False")
	r.kubectl("", "delete", "pod/witness")
	r.wantEndpoints("db", "target 10.1.0.2:5432 true")

	t.Log("a claimed device's address is only in its lease")
	claimer := r.pod("db", "claimer", "", "True")
	r.kubectl(fmt.Sprintf(`{apiVersion: weftnet.github.io/v1alpha1, kind: AddressLease, metadata: {name: claimed}, spec: {address: 10.1.0.4, network: %s/data,
  holders: [{node: n1, record: devices/c1, pod: {namespace: %[1]s, name: claimer, uid: %q}}]}}`, r.ns, claimer.UID), "apply", "--filename=-")
	r.wantEndpoints("db", "claimer 10.1.0.4:5432 true", "target 10.1.0.2:5432 true")
	r.kubectl("", "delete", "addresslease/claimed")
	r.wantEndpoints("db", "target 10.1.0.2:5432 true")

	t.Log("deleted slices come back")
	r.kubectl("", "delete", "endpointslices", "--all", "--wait=false")
	r.wantEndpoints("db", "target 10.1.0.2:5432 true")
}

func TestServiceKeepsRunningPodsThroughNetworkEdits(t *testing.T) {
	r := newServicesRig(t)
	o := operate(t, "--enable-services")
	r.create(r.service("db"))
	r.pod("db", "db-0", "10.1.0.1", "True")
	r.pod("db", "forged", "10.96.0.1 127.0.0.1", "True")
	r.wantEvent("db", "address 10.96.0.1 of pod forged")
	r.wantEndpoints("db", "db-0 10.1.0.1:5432 true")

	r.network("10.2.0.0/16")
	r.pod("db", "db-1", "10.2.0.1", "True")
	both := []string{"db-0 10.1.0.1:5432 true", "db-1 10.2.0.1:5432 true"}
	r.wantEndpoints("db", both...)
	r.kubectl("", "delete", "nad/data")
	r.wantEvent("db", "data does not exist")
	r.wantEndpoints("db", both...)

	t.Log("the annotations are removed while no operator runs")
	o.end(syscall.SIGTERM)
	r.kubectl("", "annotate", "service/db", serviceNetwork+"-", serviceSelector+"-")
	operate(t, "--enable-services")
	r.wantEndpoints("db")
}

func TestInvalidServiceGetsAnEventAndNoEndpoints(t *testing.T) {
	r := newServicesRig(t)
	operate(t, "--enable-services")
	r.pod("db", "db-0", "10.1.0.1", "True")
	r.create(r.service("db"))
	r.wantEndpoints("db", "db-0 10.1.0.1:5432 true")
	r.kubectl("", "annotate", "--overwrite", "service/db", serviceSelector+"=app: db")
	r.wantEvent("db", `"app: db" is not a label selector`)
	r.wantEndpoints("db")

	mixed := r.service("mixed")
	mixed.Spec.Selector = map[string]string{"app": "db"}
	r.create(mixed)
	r.wantEvent("mixed", "spec.selector")
}

func TestOperatorWritesOnlyItsOwnSlices(t *testing.T) {
	r := newServicesRig(t)
	operatorKubeconfig(t, "unused")
	for managedBy, allowed := range map[string]bool{"endpoints.weftnet.github.io": true, "other": false} {
		slice := `{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [],
  metadata: {name: s, labels: {endpointslice.kubernetes.io/managed-by: ` + managedBy + `}}}`
		inTime(t, "the verdict for "+managedBy, func() error {
			_, err := lab.Cluster(t).Kubectl(t.Context(), slice, "create", "--filename=-", "--dry-run=server", "--namespace="+r.ns, "--as=system:serviceaccount:kube-system:weft-operator")
			if allowed && err != nil || !allowed && !strings.Contains(fmt.Sprint(err), "only the EndpointSlices that it manages") {
				return fmt.Errorf("got %w, want allowed: %t", err, allowed)
			}
			return nil
		})
	}
}

func TestOperatorChangesOnlyHostLinkLabels(t *testing.T) {
	r := newServicesRig(t)
	const dir = "--filename=../../../deploy/placement/"
	r.kubectl("", "apply", dir+"rbac.yaml", dir+"policy.yaml")
	t.Cleanup(func() { r.kubectl("", "delete", dir+"rbac.yaml", dir+"policy.yaml") })
	r.node("n1", map[string]string{"zone": "a", "host-link.weftnet.github.io/old": "true"})
	const refusal = "only the host-link labels"
	config := lab.Cluster(t).Config()
	config.Impersonate.UserName = "system:serviceaccount:kube-system:weft-operator"
	nodes := kubernetes.NewForConfigOrDie(config).CoreV1().Nodes()
	for label, want := range map[string]string{
		`"disk": "ssd"`: refusal, `"zone": "b"`: refusal, `"zone": null`: refusal,
		`"host-link.weftnet.github.io/new": "true"`: "", `"host-link.weftnet.github.io/old": "retained"`: "", `"host-link.weftnet.github.io/old": null`: "",
	} {
		inTime(t, "the verdict for "+label, func() error {
			_, err := nodes.Patch(t.Context(), "n1", types.MergePatchType, []byte(`{"metadata": {"labels": {`+label+`}}}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}})
			return deniedWith(err, want)
		})
	}
}
