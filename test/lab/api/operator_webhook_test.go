// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
)

// webhookRig runs the shipped webhook. The lab has no kube-proxy, so the operator listens on the
// Service's address.
type webhookRig struct {
	t          *testing.T
	kube       kubernetes.Interface
	networks   dynamic.ResourceInterface
	namespace  string
	kubeconfig string
}

func newWebhookRig(t *testing.T) *webhookRig {
	t.Helper()
	cp := lab.Cluster(t)
	lab.InstallCRDs(t)
	kube, err := kubernetes.NewForConfig(cp.Config())
	if err != nil {
		t.Fatal(err)
	}
	r := &webhookRig{t: t, kube: kube, namespace: lab.Namespace(t), kubeconfig: operatorKubeconfig(t, cp.InsideURL())}
	r.networks = nads(t, r.namespace)

	shipped, err := os.ReadFile(filepath.Join(cp.Root(), "deploy", "operator", "webhook.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	// The API server uses port 443, and a busy host needs a longer timeout.
	text := strings.NewReplacer("port: 443", "port: 9443", "timeoutSeconds: 3", "timeoutSeconds: 15").Replace(string(shipped))
	lab.Apply(t, text)
	t.Cleanup(func() {
		if _, err := cp.Kubectl(context0(), text, "delete", "--filename=-", "--ignore-not-found"); err != nil {
			t.Error(err)
		}
		if err := kube.CoreV1().Secrets("kube-system").Delete(context0(), "weft-operator-certificate", metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			t.Error(err)
		}
	})
	r.addPods(cp)

	service, err := kube.CoreV1().Services("kube-system").Get(t.Context(), "weft-operator", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := cp.Script(t.Context(), "ip address add "+service.Spec.ClusterIP+"/32 dev lo"); err != nil {
		t.Fatal(err)
	}
	return r
}

// addPods adds the webhook of the component for pods.
func (r *webhookRig) addPods(cp *lab.ControlPlane) {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(cp.Root(), "deploy", "operator", "pods", "webhook.yaml"))
	if err != nil {
		r.t.Fatal(err)
	}
	patch, err := yaml.YAMLToJSON([]byte(strings.NewReplacer("port: 443", "port: 9443", "timeoutSeconds: 3", "timeoutSeconds: 15").Replace(string(text))))
	if err != nil {
		r.t.Fatal(err)
	}
	if _, err := r.kube.AdmissionregistrationV1().ValidatingWebhookConfigurations().Patch(r.t.Context(), "weft-operator", types.JSONPatchType, patch, metav1.PatchOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

// operate starts an operator beside the API server.
func (r *webhookRig) operate(name string, args ...string) {
	r.t.Helper()
	log := lab.StartProcess(r.t, name, append([]string{
		lab.Program(r.t, "weft-operator"), "--kubeconfig=" + r.kubeconfig, "--webhook", "--webhook-pods", "--lease=4s", "--metrics-address=", "--log-format=text",
	}, args...)...)
	r.t.Cleanup(func() {
		if r.t.Failed() {
			text, _ := os.ReadFile(log)
			r.t.Logf("%s:\n%s", name, text[max(0, len(text)-4000):])
		}
	})
}

func network(name, config string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": map[string]any{"name": name}, "spec": map[string]any{"config": config},
	}}
}

const badNetwork = `{"cniVersion": "1.0.0", "plugins": [{"mtu": 1500}]}`

// refuses reports whether a dry run of an invalid NAD is rejected.
func (r *webhookRig) refuses() error {
	_, err := r.networks.Create(r.t.Context(), network("bad", badNetwork), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil {
		return errors.New("it is let in")
	}
	if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "spec.config plugins[0].type: ") {
		return err
	}
	return nil
}

// certificate returns the certificate stored in the Secret.
func (r *webhookRig) certificate() string {
	r.t.Helper()
	s, err := r.kube.CoreV1().Secrets("kube-system").Get(r.t.Context(), "weft-operator-certificate", metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return string(s.Data["tls.crt"])
}

func TestOperatorWebhook(t *testing.T) {
	r := newWebhookRig(t)
	// The webhook fails open.
	_, err := r.networks.Create(t.Context(), network("old", badNetwork), metav1.CreateOptions{})
	require.NoError(t, err)
	r.operate("operator-1", "--webhook-address=:9443")
	inTime(t, "a bad network is refused", r.refuses)

	// An already invalid object can be relabeled, fixed or deleted, but not changed to another invalid
	// config.
	change := func(merge string) error {
		_, err := r.networks.Patch(t.Context(), "old", types.MergePatchType, []byte(merge), metav1.PatchOptions{})
		return err
	}
	assert.NoError(t, change(`{"metadata":{"labels":{"a":"b"},"finalizers":["lab.weft/x"]}}`))
	err = change(`{"spec":{"config":"{"}}`)
	assert.True(t, apierrors.IsInvalid(err), "unexpected error: %v", err)
	assert.NoError(t, r.networks.Delete(t.Context(), "old", metav1.DeleteOptions{}))
	assert.NoError(t, change(`{"metadata":{"finalizers":null}}`), "remove the finalizer")

	dry := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
	_, err = r.networks.Create(t.Context(), network("good", `{"cniVersion": "1.0.0", "type": "macvlan"}`), dry)
	assert.NoError(t, err)
	// The CRD schema cannot detect this error.
	same := `{pools: [{name: a, filter: {ifNames: [x]}}, {name: b, filter: {ifNames: [x]}}]}`
	for _, c := range []struct{ resource, kind, spec, want string }{
		{nodeConfigs, nodeConfigKind, same, "spec.pools[1].filter.ifNames[0]"},
		{clusterConfigs, clusterConfigKind, "{spec: " + same + "}", "spec.spec.pools[1].filter.ifNames[0]"},
		{clusterConfigs, clusterConfigKind, `{spec: {}, nodeSelector: {matchExpressions: [{key: "no key!", operator: Exists}]}}`, "spec.nodeSelector.matchExpressions[0].key"},
		{nodeConfigs, nodeConfigKind, `{pools: [{name: a, filter: {ifNames: [x]}}]}`, ""},
	} {
		_, err := driverConfigs(t, c.resource).Create(t.Context(), driverConfig(t, c.kind, "webhook", c.spec), dry)
		assert.Equal(t, c.want == "", err == nil, "%s %s: %v", c.kind, c.spec, err)
		if err != nil {
			assert.ErrorContains(t, err, "admission webhook", "%s %s", c.kind, c.spec)
			assert.ErrorContains(t, err, c.want, "%s %s", c.kind, c.spec)
		}
	}
	for annotation, want := range map[string]string{"a, b": "", "a/b/c": "annotation k8s.v1.cni.cncf.io/networks[0]", `[{"name": 1}]`: "annotation k8s.v1.cni.cncf.io/networks[0].name"} {
		pod := &corev1.Pod{
			GenerateName: "p-", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": annotation},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}},
		}
		_, err := r.kube.CoreV1().Pods(r.namespace).Create(t.Context(), pod, dry)
		assert.Equal(t, want == "", err == nil, "pod that asks for %s: %v", annotation, err)
		if err != nil {
			assert.ErrorContains(t, err, want, "pod that asks for %s", annotation)
		}
	}
}

// kubectl shows the validator's faults and warnings, also for claims.
func TestWebhookVerdictsReachKubectl(t *testing.T) {
	r := newWebhookRig(t)
	const (
		nad   = `{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: a}, spec: {config: '{"type":"macvlan","ipam":{%s}}'}}`
		entry = `config: [{opaque: {driver: networkdriver.cilium.io, parameters: {%s}}}]`
		two   = `{devices: {requests: [{name: a, exactly: {deviceClassName: vf, count: 2}}], ` + entry + `}}`
		head  = `{apiVersion: resource.k8s.io/v1, metadata: {name: a}, kind: `
	)
	kubectl := func(object string, args ...string) error {
		_, err := lab.Cluster(t).Kubectl(t.Context(), "---\n"+object, append(args, "--namespace="+r.namespace, "--warnings-as-errors")...)
		return err
	}

	if err := kubectl(fmt.Sprintf(head+"ResourceClaimTemplate, spec: {spec: "+two+"}}", "vlan: 5000"), "create", "--filename=-"); err != nil {
		t.Fatal(err)
	}
	r.operate("operator-1", "--webhook-address=:9443", "--enable-network-driver")
	inTime(t, "a bad network is refused", r.refuses)
	if err := kubectl("", "label", "resourceclaimtemplate/a", "a=b"); err != nil {
		t.Errorf("label a stored invalid template: %v", err)
	}

	for _, c := range []struct{ object, keys, want string }{
		{nad, `"type":"weft-ipam","range":"10.0.0.0/24"`, ""},
		{nad, `"type":"weft-ipam","range":"10.0.0.0/33"`, "[invalid-ipam]"},
		{nad, `"type":"host-local","subnet":"10.0.0.0/24"`, "Warning: spec.config ipam.type: host-local allocates separately"},
		{head + "ResourceClaim, spec: " + two + "}", "vlan: 5", ""},
		{head + "ResourceClaim, spec: " + two + "}", "vlan: 5000", "[invalid-claim-parameters]"},
		{head + "ResourceClaim, spec: " + two + "}", "podIfName: vf0", "Warning: spec.devices.requests[0]: "},
		{strings.Replace(head, "name: a", "name: b", 1) + "ResourceClaimTemplate, spec: {spec: " + two + "}}", "vlan: 5000", "[invalid-claim-parameters]"},
		{head + "DeviceClass, spec: {" + entry + "}}", "vlan: 5000", "[invalid-claim-parameters]"},
	} {
		object := fmt.Sprintf(c.object, c.keys)
		if err := kubectl(object, "create", "--filename=-", "--dry-run=server"); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", object, err, c.want)
		}
	}
}

// TestOperatorCertificate checks that rotation never admits an invalid object, and that the webhook
// fails open while the certificate is expired.
func TestOperatorCertificate(t *testing.T) {
	r := newWebhookRig(t)
	life := "--certificate-life=15s"
	r.operate("operator-1", "--webhook-address=:9443", life)
	inTime(t, "a bad network is refused", r.refuses)
	seen := map[string]bool{}
	replaced := func(n int) {
		t.Helper()
		inTime(t, "the certificate is replaced", func() error {
			if err := r.refuses(); err != nil {
				t.Fatal(err)
			}
			if seen[r.certificate()] = true; len(seen) < n {
				return fmt.Errorf("%d certificates so far", len(seen))
			}
			return nil
		})
	}
	replaced(3)
	// A foreign CA bundle and a deleted Secret are repaired.
	configs := r.kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	if _, err := configs.Patch(t.Context(), "weft-operator", types.JSONPatchType, []byte(`[{"op":"remove","path":"/webhooks/0/clientConfig/caBundle"}]`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	inTime(t, "the bundle is put back", func() error {
		c, err := configs.Get(t.Context(), "weft-operator", metav1.GetOptions{})
		if err != nil {
			return err
		}
		return bundled(c)
	})
	if err := r.kube.CoreV1().Secrets("kube-system").Delete(t.Context(), "weft-operator-certificate", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	inTime(t, "the Secret is made again", func() error {
		_, err := r.kube.CoreV1().Secrets("kube-system").Get(t.Context(), "weft-operator-certificate", metav1.GetOptions{})
		return err
	})
	inTime(t, "a bad network is refused", r.refuses)

	// A standby takes over.
	r.operate("operator-2", "--webhook-address=:9444", life)
	lab.EndBeside(t, "operator-1", syscall.SIGKILL)
	old := r.certificate()
	inTime(t, "the next leader makes a certificate", func() error {
		if r.certificate() == old {
			return errors.New("it is the old one")
		}
		return nil
	})
	lab.EndBeside(t, "operator-2", syscall.SIGTERM)
	if err := r.refuses(); err == nil || apierrors.IsInvalid(err) {
		t.Errorf("an invalid network was rejected while the webhook is down: %v", err)
	}
	r.operate("operator-3", "--webhook-address=:9443", life)
	inTime(t, "a bad network is refused", r.refuses)
}

// bundled reports a webhook without a CA bundle.
func bundled(c *admissionv1.ValidatingWebhookConfiguration) error {
	for _, w := range c.Webhooks {
		if len(w.ClientConfig.CABundle) == 0 {
			return errors.New(w.Name + " has none")
		}
	}
	return nil
}
