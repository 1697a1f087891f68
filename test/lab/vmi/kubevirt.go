// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
)

// Annotations runs KubeVirt's generator on a VMI manifest. With a nil pod it returns the annotations
// of a new launcher, and otherwise the changes that virt-controller makes to that pod.
func Annotations(t *testing.T, manifest string, pod *corev1.Pod) (annotations map[string]string) {
	t.Helper()
	check := func(data []byte, err error) []byte {
		if err != nil {
			t.Fatal("generate launcher annotations:", err)
		}
		return data
	}
	input := fmt.Sprintf(`{"vmi":%s,"pod":%s}`, check(yaml.YAMLToJSON([]byte(manifest))), check(json.Marshal(pod)))
	cmd := exec.CommandContext(t.Context(), "go", "run", "-trimpath", "./annotate")
	cmd.Dir, cmd.Env = filepath.Join(lab.Cluster(t).Root(), "test/kubevirt"), append(os.Environ(), "CGO_ENABLED=0")
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), os.Stderr
	if err := json.Unmarshal(check(cmd.Output()), &annotations); err != nil {
		t.Fatal(err)
	}
	return annotations
}

// InstallWebhook applies KubeVirt's rules for VMI updates until the test ends: a status change is
// reverted, and a change to the spec or to KubeVirt's labels is rejected. The lab's administrator
// stands in for KubeVirt's own accounts, which are exempt. The rules take effect asynchronously.
func InstallWebhook(t *testing.T) {
	t.Helper()
	cp := lab.Cluster(t)
	url, ca, stop, err := cp.Webhook(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		review.Request, review.Response = nil, admit(review.Request)
		json.NewEncoder(w).Encode(review)
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		defer stop()
		if _, err := cp.Kubectl(context.WithoutCancel(t.Context()), "", "delete", "--ignore-not-found", "mutatingwebhookconfiguration", "kubevirt-rules"); err != nil {
			t.Error(err)
		}
	})
	lab.Apply(t, fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: kubevirt-rules}
webhooks:
  - name: vmis.lab.example
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {url: %q, caBundle: %s}
    rules: [{apiGroups: [kubevirt.io], apiVersions: [v1], operations: [UPDATE], resources: [virtualmachineinstances]}]
`, url, base64.StdEncoding.EncodeToString(ca)))
}

func admit(request *admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
	var before, after struct {
		Metadata     metav1.ObjectMeta
		Spec, Status json.RawMessage
	}
	json.Unmarshal(request.OldObject.Raw, &before)
	json.Unmarshal(request.Object.Raw, &after)
	for _, labels := range []map[string]string{before.Metadata.Labels, after.Metadata.Labels} {
		maps.DeleteFunc(labels, func(key, _ string) bool { return !strings.HasPrefix(key, "kubevirt.io/") })
	}
	response := &admissionv1.AdmissionResponse{UID: request.UID, Allowed: true}
	switch {
	case slices.Contains(request.UserInfo.Groups, "system:masters"):
	case !bytes.Equal(before.Spec, after.Spec):
		response.Allowed, response.Result = false, &metav1.Status{Message: "only KubeVirt may change the spec"}
	case !maps.Equal(before.Metadata.Labels, after.Metadata.Labels):
		response.Allowed, response.Result = false, &metav1.Status{Message: "only KubeVirt may change its labels"}
	case !bytes.Equal(before.Status, after.Status):
		response.PatchType = new(admissionv1.PatchTypeJSONPatch)
		response.Patch = fmt.Appendf(nil, `[{"op":"replace","path":"/status","value":%s}]`, before.Status)
	}
	return response
}
