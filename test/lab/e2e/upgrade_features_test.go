// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/image"
)

const requestedAddress = "10.16.0.200"

// statefulWorkloads has a Deployment that requests an address, and a StatefulSet with a sticky one and a Service.
const statefulWorkloads = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: fixed}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: fixed}}
  template:
    metadata:
      labels: {app: fixed}
      annotations: {k8s.v1.cni.cncf.io/networks: '[{"name":"leased","ips":["` + requestedAddress + `/24"]}]'}
    spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: "` + image.BusyboxName + `"}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sticky}
spec:
  serviceName: sticky
  selector: {matchLabels: {app: sticky}}
  template:
    metadata:
      labels: {app: sticky}
      annotations: {k8s.v1.cni.cncf.io/networks: sticky}
    spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: "` + image.BusyboxName + `"}]}
---
apiVersion: v1
kind: Service
metadata:
  name: sticky
  annotations: {k8s.v1.cni.cncf.io/service-network: sticky, weftnet.github.io/selector: app=sticky}
spec: {clusterIP: None}
`

// featureUpgradeRig runs statefulWorkloads, and three pods under the policy onlyWeb.
type featureUpgradeRig struct {
	*brokenRig
	web, guest        *corev1.Pod
	dbAddress, sticky string
}

// TestUpgradeWithFeatures follows the changelog's steps, up and back, with the features that store data or have a
// webhook. Each version gives the workloads the addresses that the other one has kept for them.
func TestUpgradeWithFeatures(t *testing.T) {
	needs(t, twoNodes)
	r := featureUpgradeRig{brokenRig: &brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}}
	old, err := r.builder().Release(t.Context(), build.PreviousRelease)
	r.must(err)
	r.installRelease(old, withPolicies, "--set=ipam.enabled=true,placement.enabled=true,services.enabled=true")
	r.connectWebhook()
	hangUp := r.startWorkloads()

	r.healthy() // the new doctor, before the upgrade
	r.applyChartCRDs(r.currentChart())
	r.changeVersion("upgrade", "weft", r.currentChart(), "--reset-then-reuse-values", "--set=image.tag=dev")
	r.healthy()
	r.scaleTo(0)
	r.scaleTo(1)

	r.changeVersion("rollback", "weft", "1")
	r.scaleTo(0)
	r.scaleTo(1)

	r.changeVersion("upgrade", "weft", r.currentChart(), "--reset-then-reuse-values", "--set=image.tag=dev")
	r.scaleTo(0)
	r.awaitReservation()
	r.changeVersion("rollback", "weft", "1")
	r.scaleTo(1)

	assert.NoError(t, hangUp(), "the connection between the nodes")
	r.kubectl("delete", "deployment/fixed", "statefulset/sticky", "--cascade=foreground")
	r.remove("db", "web", "guest")
	r.waitForNoLeases()
}

// connectWebhook gives the API server a route to cluster IPs, and waits until the webhook answers.
func (r *featureUpgradeRig) connectWebhook() {
	sh := lab.NewShell(r.t, r.ns)
	r.reachWebhooksByClusterIP()
	r.wait("the webhook", func() error {
		if out, _ := sh.Run(r.ctx(), r.createBrokenNAD()); !strings.Contains(out, "denied the request") {
			return errors.New(out)
		}
		return nil
	})
}

// startWorkloads returns the function that ends a connection from web to db.
func (r *featureUpgradeRig) startWorkloads() (hangUp func() error) {
	const macvlan = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"weft-ipam",%s}}`
	r.nad("leased", fmt.Sprintf(macvlan, `"range":"10.16.0.0/24","order":"lowest"`))
	r.nad("sticky", fmt.Sprintf(macvlan, `"range":"10.17.0.0/24","sticky":true`))
	r.nad("local", fmt.Sprintf(macvlan, `"range":"10.18.0.0/24"`)) // onlyWeb names it
	lab.Apply(r.t, onlyWeb+"---"+statefulWorkloads, "--namespace="+r.ns)

	start := func(on *lab.Node, name string) *corev1.Pod {
		r.at(on).create(name, "leased", func(p *corev1.Pod) { p.Labels = map[string]string{"app": name} })
		return r.running(name)
	}
	db := start(r.node, "db")
	r.serve(db, 80, 81)
	r.web = start(r.cp.Nodes()[1], "web")
	r.guest = start(r.cp.Nodes()[1], "guest")
	r.dbAddress = r.address(db, "net1", "10.16.0.")
	r.sticky = r.address(r.onlyPod("sticky"), "net1", "10.17.0.")

	r.awaitAddresses()
	r.awaitPolicy()
	return r.keepTalking(r.web, db, r.dbAddress)
}

// changeVersion runs Helm, and fails if a workload's container or address has changed afterwards.
func (r *featureUpgradeRig) changeVersion(args ...string) {
	before := r.containers()

	r.must(r.helmAndWait(args...))
	r.wait("the agents", r.rolledOut)
	r.awaitPolicy()

	assert.Equal(r.t, before, r.containers(), "after helm %s", args[0])
	r.step("helm %s left %d pods as they were", args[0], len(before))
}

// containers returns each pod's name, container and addresses.
func (r *featureUpgradeRig) containers() (all []string) {
	for name, pod := range r.pods() {
		all = append(all, fmt.Sprintln(name, pod.Status.ContainerStatuses[0].ContainerID, r.inNetwork(pod, "ip", "-4", "-brief", "address")))
	}
	slices.Sort(all)
	return all
}

func (r *featureUpgradeRig) awaitPolicy() {
	r.awaitAccess(r.web, r.dbAddress, true)
	r.awaitAccess(r.guest, r.dbAddress, false)
}

func (r *featureUpgradeRig) scaleTo(replicas int) {
	r.kubectl("scale", "deployment/fixed", "statefulset/sticky", fmt.Sprint("--replicas=", replicas))
	if replicas > 0 {
		r.awaitAddresses()
		return
	}

	r.wait("the workloads' pods to end", func() error {
		if left := r.kubectl("get", "pods", "--selector=app in (fixed, sticky)", "--output=name"); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

func (r *featureUpgradeRig) awaitAddresses() {
	assert.Equal(r.t, requestedAddress, r.address(r.onlyPod("fixed"), "net1", "10.16.0."))
	assert.Equal(r.t, r.sticky, r.address(r.onlyPod("sticky"), "net1", "10.17.0."))

	r.wait("the Service's endpoint", func() error {
		got := r.kubectl("get", "endpointslices", "--output=jsonpath={.items[*].endpoints[*].addresses[*]}")
		if got != r.sticky {
			return fmt.Errorf("got %q, want %s", got, r.sticky)
		}
		return nil
	})
}

func (r *featureUpgradeRig) awaitReservation() {
	r.wait("the reservation", func() error {
		leases, err := audit.ReadLeases(r.ctx(), r.kube)
		if err == nil && !slices.ContainsFunc(leases, audit.Lease.Reserved) {
			return fmt.Errorf("the leases are %+v", leases)
		}
		return err
	})
}

// onlyPod waits until the pod of a workload runs.
func (r *featureUpgradeRig) onlyPod(app string) *corev1.Pod {
	var name string
	r.wait("the pod of "+app, func() error {
		if name = r.kubectl("get", "pods", "--selector=app="+app, "--output=jsonpath={.items[*].metadata.name}"); name == "" {
			return errors.New("it does not exist")
		}
		return nil
	})
	return r.running(name)
}
