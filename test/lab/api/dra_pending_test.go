// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/test/lab"
)

// A user applies the manifests of Cilium's README one by one, and follows each remedy until the pod is scheduled.
func TestDRAPendingCauses(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	server, errServer := url.Parse(lab.Cluster(t).Config().Host)
	transport, errTransport := clientrest.TransportFor(lab.Cluster(t).Config())
	if err := errors.Join(errServer, errTransport); err != nil {
		t.Fatal(err)
	}
	api := rest.NewWithTransport(server, transport)
	// Other tests leave the README's class and claims in the cluster.
	ownNames := strings.NewReplacer("sriov-pool", ns, "worker-node-1", "pending-1")
	objects := strings.Split(ownNames.Replace(repoFile(t, "test/lab/api/testdata/cilium-example.yaml")), "---\n")
	config, class, template, pod := objects[0], objects[1], objects[2], objects[3]
	apply := func(manifest string, edits ...string) {
		t.Helper()
		lab.Apply(t, strings.NewReplacer(edits...).Replace(manifest), "--namespace="+ns)
	}
	explains := func(pod, want string) {
		t.Helper()
		var out strings.Builder
		eventually.NoError(t, "explain pod to say: "+want, func() error {
			e, err := explain.FromCluster(t.Context(), api, ns, pod, "", "")
			if err != nil {
				return err
			}
			out.Reset()
			if err := e.WriteTable(&out); err != nil || !e.Faulty() || !strings.Contains(out.String(), want) {
				return errors.Join(err, fmt.Errorf("it says:\n%s", &out))
			}
			return nil
		})
		t.Log(out.String())
	}

	n := newNode(t, kube, "pending-1")
	apply(template)
	apply(pod)
	explains("dpdk-app", "ResourceClaimTemplate "+ns+"/sriov-claim-direct does not exist")
	apply(template, "sriov-claim", "sriov-claim-direct")
	explains("dpdk-app", "DeviceClass "+ns+".networkdriver.cilium.io does not exist")
	apply(class)
	explains("dpdk-app", "no node configuration gives devices to pool "+ns)
	apply(config, "ens1f0", "ens9f9")
	explains("dpdk-app", "no agent has reported on node configuration pending-1")

	n.start()
	const notReady = "is not ready: PF ens9f9"
	explains("dpdk-app", notReady)
	cluster, err := doctor.Cluster(t.Context(), api)
	if err != nil {
		t.Fatal(err)
	}
	for _, report := range []*doctor.Report{cluster, doctor.ExplainNode(t.Context(), n.name, nil, api)} {
		if text, _ := json.Marshal(report); !strings.Contains(string(text), notReady) {
			t.Errorf("want %q in %s", notReady, text)
		}
	}
	apply(config, "vfCount: 4", "vfCount: 1")
	n.configured()
	bound(t, kube, ns, "dpdk-app")

	apply(pod, "dpdk-app", "second")
	explains("second", "pool "+ns+" has no free device")
	apply(pod, "dpdk-app", "third", "resourceClaimTemplateName", "resourceClaimName")
	explains("third", "ResourceClaim "+ns+"/sriov-claim-direct does not exist")

	apply(config)
	explains("second", "write 0 to sriov_numvfs")
	if err := n.host.SetNumVFs("0000:03:00.0", 0); err != nil {
		t.Fatal(err)
	}
	bound(t, kube, ns, "second")
}
