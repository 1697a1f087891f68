// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
)

// overlay is a kustomization that adds components to deploy/.
const overlay = `apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [%[1]s]
components: [%[2]s]
`

// withDriver installs deploy/ with deploy/network-driver and any further components.
func (r *rig) withDriver(more ...string) {
	r.t.Helper()
	lab.InstallCRDs(r.t)
	r.with(append(more, "network-driver")...)
}

// with installs deploy/ with the given components. Cleanup restores the plain install and its RBAC.
func (r *rig) with(components ...string) { r.t.Helper(); r.overlaid("", components...) }

// overlaid is like with, and appends change to the kustomization.
func (r *rig) overlaid(change string, components ...string) {
	r.t.Helper()
	var rbacFiles []string
	for _, c := range components {
		if file := filepath.Join(r.cp.Root(), "deploy", c, "rbac.yaml"); exists(file) {
			rbacFiles = append(rbacFiles, "--filename="+file)
		}
		if c == "network-driver" { // Helm refuses to install over it
			rbacFiles = append(rbacFiles, "--filename="+filepath.Join(r.cp.Root(), "deploy", c, "policy.yaml"))
		}
		if c == "ipam" { // Helm refuses to install over these
			for _, name := range []string{"policy.yaml", "crd-addressleases.yaml"} {
				rbacFiles = append(rbacFiles, "--filename="+filepath.Join(r.cp.Root(), "deploy", c, name))
			}
		}
	}
	r.t.Cleanup(func() {
		if err := r.cp.InstallWeft(r.ctx()); err != nil {
			r.t.Error(err)
		}
		if len(rbacFiles) == 0 {
			return
		}
		if _, err := r.cp.Kubectl(r.ctx(), "", append([]string{"delete", "--ignore-not-found"}, rbacFiles...)...); err != nil {
			r.t.Error(err)
		}
	})
	r.applyOverlay(change, components...)
}

// applyOverlay is overlaid without the cleanup.
func (r *rig) applyOverlay(change string, components ...string) {
	r.t.Helper()
	deploy, err := filepath.Rel(r.cp.Dir, filepath.Join(r.cp.Root(), "deploy"))
	if err != nil {
		r.t.Fatal(err)
	}
	var dirs []string
	for _, c := range components {
		dirs = append(dirs, deploy+"/"+c)
	}
	content := fmt.Sprintf(overlay, deploy, strings.Join(dirs, ", ")) + change
	if err := os.WriteFile(filepath.Join(r.cp.Dir, "kustomization.yaml"), []byte(content), 0o600); err != nil {
		r.t.Fatal(err)
	}
	for _, args := range [][]string{
		{"apply", "--kustomize=" + r.cp.Dir},
		{"--namespace=" + agentNamespace, "rollout", "status", "daemonset/" + agentName, "--timeout=" + r.timeout.String()},
	} {
		if _, err := r.cp.Kubectl(r.t.Context(), "", args...); err != nil {
			r.t.Fatal(err)
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// nodeConfig defines a pool of three dummy links.
const nodeConfig = `
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata: {name: %s}
spec:
  deviceManagerConfigs: {sriov: {enabled: true}, dummy: {enabled: %t, count: 3}}
  pools: [{name: trial, filter: {deviceManagers: [dummy]}}]
`

const dummyClaim = `
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: weft-e2e}
spec:
  selectors: [{cel: {expression: 'device.driver == "networkdriver.cilium.io" && device.attributes["networkdriver.cilium.io"].pool == "trial"'}}]
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: net}
spec:
  spec:
    devices:
      requests: [{name: net, exactly: {deviceClassName: weft-e2e}}]
      config: [{requests: [net], opaque: {driver: networkdriver.cilium.io, parameters: {podIfName: trial0}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: claims}
spec:
  terminationGracePeriodSeconds: 0
  resourceClaims: [{name: net, resourceClaimTemplateName: net}]
  containers: [{name: main, image: %s, resources: {claims: [{name: net}]}}]
`

// With the permissions from deploy/, the driver registers, publishes its configured pools and reports
// what the kernel does not support. Pods that only use NADs are unaffected. Deleting the config
// removes the slices.
func TestNetworkDriver(t *testing.T) {
	r := newRig(t)
	r.withDriver()
	lab.Apply(t, fmt.Sprintf(nodeConfig, r.node.Name, false))
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "ndnc", r.node.Name); err != nil {
			t.Error(err)
		}
	})
	r.offers(1)
	r.step("the pool is offered, without devices")
	r.condition("Accepted", "True")
	r.condition("Ready", "True")

	lab.Apply(t, fmt.Sprintf(nodeConfig, r.node.Name, true))
	lab.Apply(t, fmt.Sprintf(dummyClaim, image.BusyboxName), "--namespace="+r.ns)
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "deviceclass", "weft-e2e"); err != nil {
			t.Error(err)
		}
	})
	if !r.hasDummyLinks() {
		r.condition("Ready", "False", "dummy", "not supported")
		r.eventOf("default-scheduler", "claims", "cannot allocate all claims")
		r.step("the pod waits: this kernel has no dummy links")
	} else {
		r.offers(1, "dummy0", "dummy1", "dummy2")
		r.hasDevice("claims")
	}
	r.nad("bridge", bridgeConfig)
	r.create("beside", "bridge")
	r.running("beside")
	r.remove("beside", "claims")

	if _, err := r.cp.Kubectl(t.Context(), "", "delete", "ndnc", r.node.Name); err != nil {
		t.Fatal(err)
	}
	r.offers(0)
}

// hasDummyLinks reports whether the node's kernel can create them.
func (r *rig) hasDummyLinks() bool {
	_, err := r.node.Exec(r.ctx(), "sh", "-c", "ip link add weft-try type dummy && ip link delete weft-try")
	return err == nil
}

// hasDevice waits until the pod runs with its device, and the tables show it.
func (r *rig) hasDevice(pod string) {
	r.t.Helper()
	r.running(pod)
	if out := r.exec(pod, "ip", "link", "show", "dev", "trial0"); !strings.Contains(out, "UP") {
		r.t.Errorf("the device in the pod: %s", out)
	}
	tables, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+agentNamespace, "exec", "daemonset/"+agentName, "--", "/weft", "statedb")
	if err != nil || !strings.Contains(tables, `"trial0"`) {
		r.t.Errorf("tables: %v\n%s", err, tables)
	}
	r.step("the pod has its device")
}

// eventOf is like event, for events from another component.
func (r *rig) eventOf(component, pod string, parts ...string) {
	r.t.Helper()
	r.anyEvent(func(e corev1.Event) bool {
		return e.Source.Component == component || e.ReportingController == component
	}, pod, parts)
}

// condition waits for a node config condition whose message contains all parts.
func (r *rig) condition(kind, status string, parts ...string) {
	r.t.Helper()
	r.wait("condition "+kind+"="+status, func() error {
		text, err := r.cp.Kubectl(r.t.Context(), "", "get", "ndnc", r.node.Name, `--output=jsonpath={range .status.conditions[?(@.type=="`+kind+`")]}{.status} {.reason} {.message}{end}`)
		if err == nil && (!strings.HasPrefix(text, status+" ") || !containsAll(text, parts)) {
			err = fmt.Errorf("got %q", text)
		}
		return err
	})
}

// offers waits until the node publishes count ResourceSlices with exactly these devices.
func (r *rig) offers(count int, want ...string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("the node to offer %q in %d slices", want, count), func() error {
		list, err := r.kube.ResourceV1().ResourceSlices().List(r.t.Context(), metav1.ListOptions{FieldSelector: resourceapi.ResourceSliceSelectorNodeName + "=" + r.node.Name})
		if err != nil {
			return err
		}
		var names []string
		for _, s := range list.Items {
			for _, d := range s.Spec.Devices {
				names = append(names, d.Name)
			}
		}
		if slices.Sort(names); len(list.Items) != count || !slices.Equal(names, want) {
			return fmt.Errorf("it offers %q in %d slices", names, len(list.Items))
		}
		return nil
	})
}
