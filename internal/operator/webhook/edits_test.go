// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	hostLocalKeys = `"type":"host-local","subnet":"10.0.0.0/24"`
	leasedKeys    = `"type":"weft-ipam","subnet":"10.0.0.0/24"`
)

// podsWithAddresses serves a pod for each "name network address".
func podsWithAddresses(t *testing.T, pods ...string) (*kubetest.Server, *rest.Client) {
	t.Helper()
	server := kubetest.New(t)
	for _, pod := range pods {
		f := strings.Fields(pod)
		phase := "Running"
		if f[0] == "finished" {
			phase = "Succeeded"
		}
		server.Apply(fmt.Sprintf(`{kind: Pod, status: {phase: %s}, metadata: {name: %s, annotations: {k8s.v1.cni.cncf.io/network-status: '[{"name":%q,"ips":[%q]}]'}}}`, phase, f[0], f[1], f[2]))
	}
	conn, err := client.Load(server.Kubeconfig(nil))
	if err != nil {
		t.Fatal(err)
	}
	api, err := client.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return server, api.JSON()
}

func nadEdit(before, now, ignore string) *admissionv1.AdmissionRequest {
	nad := func(keys string) runtime.RawExtension {
		return runtime.RawExtension{Raw: fmt.Appendf(nil, `{"metadata":{"annotations":{"weftnet.github.io/ignore-rules":%q}},"spec":{"config":%q}}`,
			ignore, `{"cniVersion":"1.0.0","name":"lan","type":"macvlan","master":"eth1","ipam":{`+keys+`}}`)}
	}
	return &admissionv1.AdmissionRequest{
		Kind:      metav1.GroupVersionKind{Group: "k8s.cni.cncf.io", Kind: "NetworkAttachmentDefinition"},
		Operation: admissionv1.Update,
		Namespace: "default",
		Name:      "lan",
		OldObject: nad(before),
		Object:    nad(now),
	}
}

func TestUnsafeEditNamesRunningPods(t *testing.T) {
	_, api := podsWithAddresses(t, "a default/lan 10.0.0.5", "b default/lan 10.0.0.200", "elsewhere other/lan 10.0.0.5", "finished default/lan 10.0.0.6")

	for name, tt := range map[string]struct{ before, now, ignore, text, pods string }{
		"to weft-ipam": {
			before: hostLocalKeys,
			now:    leasedKeys,
			text:   "restart those without a lease",
			pods:   "default/a, default/b",
		},
		"to a smaller range": {
			before: hostLocalKeys,
			now:    leasedKeys + `,"rangeStart":"10.0.0.100"`,
			text:   "restart those without a lease",
			pods:   "default/b",
		},
		"to another subnet": {before: hostLocalKeys, now: `"type":"weft-ipam","range":"10.9.0.0/24"`},
		"from weft-ipam":    {before: leasedKeys, now: hostLocalKeys, text: "stop these pods first", pods: "default/a, default/b"},
		"to no IPAM":        {before: leasedKeys},
		"a pod's gateway": {
			before: leasedKeys,
			now:    leasedKeys + `,"gateway":"10.0.0.5"`,
			text:   "restart that pod",
			pods:   "default/a",
		},
		"a free gateway": {before: leasedKeys, now: leasedKeys + `,"gateway":"10.0.0.9"`},
		"network_name":   {before: leasedKeys, now: leasedKeys + `,"network_name":"vlan10"`},
		"suppressed":     {before: hostLocalKeys, now: leasedKeys, ignore: "unsafe-ipam-edit"},
	} {
		want := ""
		if tt.pods != "" {
			want = tt.text + " [unsafe-ipam-edit]\naffected pods: " + tt.pods
		}
		if got := strings.Join(editWarnings(t.Context(), api, nadEdit(tt.before, tt.now, tt.ignore)), "\n"); !strings.HasSuffix(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want it to end in %q", name, got, want)
		}
	}
}

func TestEditThatSeparatesNADsOfOneSegment(t *testing.T) {
	server, api := podsWithAddresses(t)
	const named = `,"network_name":"vlan10"`
	for name, keys := range map[string]string{
		"lan":        `"master":"eth1","ipam":{` + leasedKeys,
		"twin":       `"master":"eth1","ipam":{` + leasedKeys,
		"named":      `"master":"eth1","ipam":{` + leasedKeys + `,"network_name":"other"`,
		"other-link": `"master":"eth2","ipam":{` + leasedKeys + named,
		"disjoint":   `"master":"eth1","ipam":{"type":"weft-ipam","range":"10.9.0.0/24"` + named,
	} {
		server.Apply(fmt.Sprintf(`{kind: NetworkAttachmentDefinition, metadata: {name: %s}, spec: {config: '{"type":"macvlan",%s}}'}}`, name, keys))
	}
	got := editWarnings(t.Context(), api, nadEdit(leasedKeys, leasedKeys+named, ""))
	if want := "separates this NAD from default/twin, with"; len(got) != 1 || !strings.Contains(got[0], want) || !strings.Contains(got[0], "same network_name") {
		t.Errorf("got %q, want %q and the remedy", got, want)
	}
	if got := editWarnings(t.Context(), api, nadEdit(leasedKeys+named, leasedKeys, "")); got != nil {
		t.Errorf("joining the other NAD gave %q, want no warning", got)
	}
}

func TestUnsafeEditWarnsIfPodsCannotBeListed(t *testing.T) {
	server, api := podsWithAddresses(t)
	server.Inject(kubetest.Fault{Status: http.StatusForbidden})
	if got := editWarnings(t.Context(), api, nadEdit(hostLocalKeys, leasedKeys, "")); len(got) != 2 || !strings.Contains(got[1], "403") {
		t.Errorf("got %q, want the warning and the error", got)
	}
	if got := editWarnings(t.Context(), api, nadEdit(leasedKeys, leasedKeys+`,"rangeEnd":"10.0.0.9"`, "")); got != nil {
		t.Errorf("a safe edit gave %q, want no list and no warning", got)
	}
}

func TestManyAffectedPodsAreCounted(t *testing.T) {
	var pods []string
	for i := range 100 {
		pods = append(pods, fmt.Sprintf("namespace/a-pod-of-a-deployment-%06d", i))
	}
	lines := podLines(pods)
	named := strings.Count(strings.Join(lines, ""), "namespace/")
	if want := fmt.Sprintf("affected pods: %d more", len(pods)-named); len(lines) != maxPodWarnings+1 || len(lines[0]) > maxWarning || lines[maxPodWarnings] != want {
		t.Errorf("got %q, want %d full lines and %q", lines, maxPodWarnings, want)
	}
}
