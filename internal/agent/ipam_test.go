// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// The range of newIPAMRig has these two addresses.
const lowAddress, highAddress = "10.9.0.1", "10.9.0.2"

// newIPAMRig has the pods a, b and c on the network "pool". Its delegate returns the result of weft-ipam.
func newIPAMRig(t *testing.T, ipamType string) *rig {
	t.Helper()
	r := newRig(t)
	r.config["ipam"] = map[string]any{"enabled": true, "order": "lowest", "takeOverWhereabouts": ipamType == "whereabouts"}
	if out, err := r.command("install").CombinedOutput(); err != nil {
		t.Fatalf("install the plugin: %v: %s", err, out)
	}
	binDir := r.config["cni"].(map[string]any)["binDir"].(string)
	if err := os.WriteFile(filepath.Join(binDir, "addressed"), []byte("#!/bin/sh\nexec "+binDir+"/weft-ipam\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	r.server.Apply(r.nad("pool", map[string]any{"cniVersion": "1.0.0", "type": "addressed", "ipam": map[string]any{"type": ipamType, "range": "10.9.0.0/30"}}))
	for _, pod := range []string{"a", "b", "c"} {
		r.server.Apply(r.pod(pod, "pool"))
	}
	return r
}

func leaseName(address string) string { return lease.Name("", netip.MustParseAddr(address)) }

// awaitHolder waits until pod holds the address, or until it has no lease if pod is "".
func (r *rig) awaitHolder(address, pod string) {
	r.t.Helper()
	r.await("the holder of "+address+" is "+r.json(pod), func() bool {
		l := r.server.Object("addressleases", "", leaseName(address))
		return pod == "" && l == nil || strings.Contains(r.json(l), `"uid-`+pod+`"`)
	})
}

// addFails checks the error of an ADD on the network "pool".
func (r *rig) addFails(pod string, code int, text string) {
	r.t.Helper()
	_, out := r.cni("ADD", pod, podAnnotations("pool"))
	var got struct{ Code int }
	if err := json.Unmarshal([]byte(out), &got); err != nil || got.Code != code || !strings.Contains(out, text) {
		r.t.Errorf("ADD of %s printed %s, want code %d and %q", pod, out, code, text)
	}
}

func TestFullPool(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	r.add("a", "pool")
	r.add("b", "pool")
	r.awaitHolder(lowAddress, "a")
	r.awaitEvent("Add net1 [" + highAddress + "/30]")
	r.addFails("c", 11, "no free address in range 10.9.0.0/30")
	r.awaitEvent("Warning AddressPoolFull lease an address for net1 on network default/pool")
	r.awaitMetric(`weft_ipam_allocation_duration_seconds_count{outcome="full"} 1`)
	r.del("a")
	r.awaitHolder(lowAddress, "")
	r.awaitMetric("weft_ipam_leases 1")
	r.awaitMetric(`weft_apiserver_requests_total{resource="addressleases",verb="create"}`)
}

func TestLeasesAfterOutages(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	r.add("a", "pool")
	r.add("b", "pool")

	r.kill()
	r.del("a")
	r.startReady()
	r.awaitHolder(lowAddress, "")

	// The API server returns with older data.
	r.server.Stop()
	r.await("the watch fails", func() bool {
		return strings.Contains(r.agent.log.String(), `retrying","part":"informers","what":"pods`)
	})
	r.server.Delete("addressleases", "", leaseName(highAddress))
	r.server.Start()
	r.awaitHolder(highAddress, "b")
	r.awaitMetric("weft_ipam_leases 1") // the outage may have cut off the reply to the release of a's address

	// Shutdown does not wait for the next retry.
	r.server.Inject(kubetest.Fault{Verb: "delete", Status: http.StatusForbidden})
	r.del("b")
	r.awaitMetric("weft_ipam_leases_waiting 1")
	r.server.Heal()
	r.stop()
	r.awaitHolder(highAddress, "")
}

func TestDeletedLeaseIsRecreated(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	r.add("a", "pool")
	for range 3 { // more often than the lists at the start could repair it
		r.server.Delete("addressleases", "", leaseName(lowAddress))
		r.awaitHolder(lowAddress, "a")
	}
}

func TestLeaseDeletedBeforeTheWatchStarts(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	held, release := context.WithCancel(t.Context())
	defer release()
	r.server.Inject(kubetest.Fault{Verb: "watch", Resource: "addressleases", Before: func() { <-held.Done() }})
	r.startReady()
	r.add("a", "pool")
	r.server.Delete("addressleases", "", leaseName(lowAddress))
	release()
	r.awaitHolder(lowAddress, "a")
}

func TestAddressConflict(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	r.add("a", "pool")
	r.stop()
	other := lease.Object("", "default/pool", netip.MustParseAddr(lowAddress), lease.Holder{Node: "n2", Token: "t", Pod: lease.Reference{Namespace: "default", Name: "far"}})
	r.server.Put(map[string]any{"kind": "AddressLease", "metadata": map[string]any{"name": other.Name, "namespace": ""}, "spec": other.Spec})
	r.startReady()
	r.awaitEvent("Warning AddressConflict")
	r.server.Delete("addressleases", "", other.Name)
	r.awaitHolder(lowAddress, "a")
}

func TestIPAMDisabled(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	delete(r.config, "ipam")
	r.startReady()
	r.addFails("a", 7, "set ipam.enabled")
	if requests := strings.Join(r.requests(), ","); strings.Contains(requests, "addressleases") {
		t.Errorf("requests: %s", requests)
	}
}

// Only pods on whereabouts networks depend on the takeover's state.
func TestTakeoverGate(t *testing.T) {
	r := newIPAMRig(t, "whereabouts")
	r.server.Apply(r.pod("unrelated", "neta"))
	r.server.Inject(kubetest.Fault{Resource: "validatingadmissionpolicybindings", Status: http.StatusForbidden})
	r.startReady()
	r.add("unrelated", "neta")
	r.addFails("a", 11, "taken over from whereabouts")

	r.server.Heal() // the cluster does not have whereabouts, so no import is needed
	r.add("a", "pool")
	r.awaitHolder(lowAddress, "a")
	if got := r.node().IPAM; !slices.Contains(got, "whereabouts") {
		t.Errorf("the agent serves %q", got)
	}

	r.stop()
	r.config["ipam"] = map[string]any{"enabled": true}
	r.startReady()
	r.await("the agent no longer serves whereabouts", func() bool { return slices.Equal(r.node().IPAM, []string{"weft-ipam"}) })
	if p, err := r.planOf(t.Context(), []byte(r.stdin(nil)), "b"); err != nil || p.Attachments[1].IPAM != nil {
		t.Errorf("plan without the takeover: %+v, %v", p, err)
	}
}
