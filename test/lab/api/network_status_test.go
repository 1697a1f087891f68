// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/test/lab"
)

const networkStatus = "k8s.v1.cni.cncf.io/network-status"

// podsAs returns a client with the token of a new service account. role completes a Role or, if
// everywhere is set, a ClusterRole.
func (r *servicesRig) podsAs(account, role string, everywhere bool) typedcorev1.PodInterface {
	r.t.Helper()
	name := r.ns + "-" + account
	kind := "role"
	if everywhere {
		kind = "clusterrole"
	}
	r.kubectl("", "create", "serviceaccount", account)
	if strings.HasPrefix(role, "--") {
		r.kubectl("", append([]string{"create", kind, name}, strings.Fields(role)...)...)
		role = "--" + kind + "=" + name
	} else {
		role = "--clusterrole=" + role
	}
	r.kubectl("", "create", kind+"binding", name, role, "--serviceaccount="+r.ns+":"+account)
	config := rest.AnonymousClientConfig(lab.Cluster(r.t).Config())
	config.BearerToken = strings.TrimSpace(r.kubectl("", "create", "token", account))
	return kubernetes.NewForConfigOrDie(config).CoreV1().Pods(r.ns)
}

func TestTenantCannotWriteNetworkStatus(t *testing.T) {
	r := newServicesRig(t)
	r.must(lab.Cluster(t).DefaultRoles(t.Context()))
	const policy = "--filename=../../../deploy/network-status/add/policy.yaml"
	r.kubectl("", "apply", policy)
	t.Cleanup(func() { r.kubectl("", "delete", policy) })
	r.pod("db", "db-0", "10.1.0.1", "True")

	var (
		admin      = r.kube.CoreV1().Pods(r.ns)
		tenant     = r.podsAs("tenant", "system:aggregate-to-edit", false) // the rules of edit, which no controller aggregates here
		metaPlugin = r.podsAs("meta-plugin", "--verb=get,update --resource=pods,pods/status", false)
		agent      = r.podsAs("agent", "--verb=patch --resource=pods/status", true)
		controller = r.podsAs("controller", "--verb=create,patch --resource=pods", true)
		dry        = []string{metav1.DryRunAll}
		other      = r.networkStatus("10.1.0.2")
	)
	patch := func(as typedcorev1.PodInterface, metadata string, subresource ...string) func() error {
		return func() error {
			_, err := as.Patch(t.Context(), "db-0", types.MergePatchType, []byte(`{"metadata":`+metadata+`}`), metav1.PatchOptions{DryRun: dry}, subresource...)
			return err
		}
	}
	status := func(value string) string { return fmt.Sprintf(`{"annotations":{%q:%q}}`, networkStatus, value) }
	create := func(as typedcorev1.PodInterface, value string, owners ...metav1.OwnerReference) func() error {
		pod := &corev1.Pod{Name: "new", OwnerReferences: owners, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "unused"}}}}
		if value != "" {
			pod.Annotations = map[string]string{networkStatus: value}
		}
		return func() error {
			_, err := as.Create(t.Context(), pod, metav1.CreateOptions{DryRun: dry})
			return err
		}
	}
	replace := func() error {
		pod, err := metaPlugin.Get(t.Context(), "db-0", metav1.GetOptions{})
		if err == nil {
			pod.Annotations[networkStatus] = other
			_, err = metaPlugin.Update(t.Context(), pod, metav1.UpdateOptions{DryRun: dry})
		}
		return err
	}

	owner := metav1.OwnerReference{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "db", UID: "db", Controller: new(true)}
	const changing, creating = "needs permission to patch pods/status", "remove it from the pod's manifest"
	for _, c := range []struct {
		name    string
		write   func() error
		refusal string
	}{
		{"a tenant changes it", patch(tenant, status(other)), changing}, // first, to wait for the policy
		{"a tenant escapes the slash", patch(tenant, status(strings.ReplaceAll(other, "/", `\u002f`))), changing},
		{"a tenant writes the status", patch(tenant, status(other), "status"), `cannot patch resource "pods/status"`},
		{"a tenant creates a pod with it", create(tenant, other), creating},
		{"a controller copies it from a template", create(controller, other), creating},
		{"a controller that writes status copies it", create(admin, other, owner), creating},
		{"a tenant creates a pod", create(tenant, ""), ""},
		{"a tenant copies an ordinary pod", create(tenant, `[{"name":"primary","ips":["10.244.0.9"],"default":true}]`), ""},
		{"a tenant edits other metadata", patch(tenant, `{"labels":{"a":"b"},"annotations":{"a":"b"}}`), ""},
		{"a tenant removes it", patch(tenant, `{"annotations":null}`), ""},
		{"an administrator restores a pod", create(admin, other), ""},
		{"the agent writes it", patch(agent, status(other), "status"), ""},
		{"a meta plugin without the verb patch updates the pod", replace, ""},
		{"a controller of all pods changes it", patch(controller, status(other)), ""},
	} {
		inTime(t, c.name, func() error { return deniedWith(c.write(), c.refusal) })
	}
}

// kubectl replace --force deletes a pod, and then creates it from a manifest that may have its network-status.
func TestReplacedPodCanBeCreatedAgain(t *testing.T) {
	r := newServicesRig(t)
	r.must(lab.Cluster(t).DefaultRoles(t.Context()))
	install := func(dir string) {
		policy := "--filename=../../../deploy/network-status/" + dir + "/policy.yaml"
		r.kubectl("", "apply", policy)
		t.Cleanup(func() { r.kubectl("", "delete", policy) })
	}
	install("add")
	r.pod("db", "db-0", "10.1.0.1", "True")
	r.podsAs("tenant", "system:aggregate-to-edit", false)
	r.kubectl("", "create", "rolebinding", "view", "--clusterrole=system:aggregate-to-view", "--serviceaccount="+r.ns+":tenant")
	exported := r.kubectl("", "get", "pod", "db-0", "--output=yaml")
	asTenant := func(manifest string, args ...string) error {
		args = append(args, "--filename=-", "--namespace="+r.ns, "--as=system:serviceaccount:"+r.ns+":tenant")
		_, err := lab.Cluster(t).Kubectl(t.Context(), manifest, args...)
		return err
	}
	wantPodWithoutStatus := func() {
		t.Helper()
		pod, err := r.kube.CoreV1().Pods(r.ns).Get(t.Context(), "db-0", metav1.GetOptions{})
		r.must(err)
		if status := pod.Annotations[networkStatus]; status != "" {
			t.Errorf("the new pod has the network-status %s", status)
		}
	}
	remedy := "kubectl annotate --local -f FILE " + networkStatus + "- -o yaml | kubectl create -f -"
	inTime(t, "the refusal", func() error { return deniedWith(asTenant(exported, "replace", "--force"), remedy) })
	r.must(asTenant(r.kubectl(exported, "annotate", "--local", "-f", "-", networkStatus+"-", "-o", "yaml"), "create"))
	wantPodWithoutStatus()

	if strings.Contains(r.kubectl("", "api-resources", "--api-group=admissionregistration.k8s.io"), "MutatingAdmissionPolicy") { // since 1.36
		install("strip")
		inTime(t, "the replacement", func() error { return asTenant(exported, "replace", "--force") })
		wantPodWithoutStatus()
	}
}
