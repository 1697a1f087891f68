// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/eventually"
)

// setNetworks sets the networks annotation of a running pod.
func (r *rig) setNetworks(pod, networks string) {
	r.t.Helper()
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]any{networksAnnotation: networks}}})
	if err == nil {
		_, err = r.kube.CoreV1().Pods(r.ns).Patch(r.t.Context(), pod, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// hasLinks waits until the kernel and network-status both show exactly these secondary interfaces.
func (r *rig) hasLinks(name string, want ...string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("pod %s to have %q", name, want), func() error {
		pod := r.get(name)
		var links, reported []string
		for link := range r.links(pod) {
			if link != "lo" && link != "eth0" {
				links = append(links, link)
			}
		}
		for _, s := range r.status(pod) {
			if !s.Default {
				reported = append(reported, s.Interface)
			}
		}
		slices.Sort(links)
		slices.Sort(reported)
		if !slices.Equal(links, want) || !slices.Equal(reported, want) {
			return fmt.Errorf("interfaces %q, network-status %q, last event: %s", links, reported, r.lastEvent(name))
		}
		return nil
	})
}

// Editing the annotation adds and removes networks of a running pod, including a virt-launcher pod.
// Other interfaces are untouched. An invalid edit raises an event and changes nothing.
func TestHotPlug(t *testing.T) {
	r := newRig(t)
	r.with("upkeep")
	r.agentReady()
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)

	r.create("plug", "bridge")
	r.create(launcherName, r.launcherNetworks("bridge"), func(p *corev1.Pod) { p.Labels = map[string]string{"kubevirt.io": "virt-launcher"} })
	r.running("plug", launcherName)
	r.hasLinks("plug", "net1")
	kept := r.address(r.get("plug"), "net1", "10.55.0.")

	r.setNetworks("plug", "bridge, data@extra0")
	r.hasLinks("plug", "extra0", "net1")
	r.setNetworks(launcherName, r.launcherNetworks("bridge", "data"))
	r.hasLinks(launcherName, "podbridge", "poddata")
	r.setNetworks(launcherName, r.launcherNetworks("data"))
	r.hasLinks(launcherName, "poddata")
	r.step("hot-plug works for both pods")

	r.create("other", "data")
	r.running("other")
	if err := r.sendTCP(r.get("other"), r.get("plug"), r.address(r.get("plug"), "extra0", "10.56.0."), 10); err != nil {
		t.Error(err)
	}

	r.setNetworks("plug", "bridge, nowhere")
	r.event("plug", "nowhere")
	r.hasLinks("plug", "extra0", "net1")

	r.setNetworks("plug", "bridge")
	r.hasLinks("plug", "net1")
	if now := r.address(r.get("plug"), "net1", "10.55.0."); now != kept {
		t.Errorf("the address of net1 changed from %s to %s", kept, now)
	}
	r.step("unplugged")
	r.remove("plug", "other", launcherName)
}

// launcherName is the name of a KubeVirt VM's pod.
const launcherName = "virt-launcher-vm-x7k2p"

// launcherNetworks returns a networks annotation in KubeVirt's style, with explicit interface names.
func (r *rig) launcherNetworks(networks ...string) string {
	r.t.Helper()
	var all []map[string]string
	for _, n := range networks {
		all = append(all, map[string]string{"name": n, "namespace": r.ns, "interface": "pod" + n})
	}
	b, err := json.Marshal(all)
	if err != nil {
		r.t.Fatal(err)
	}
	return string(b)
}

// The agent removes the record and lease of a sandbox that never got a DEL, and leaves live pods
// alone.
func TestOrphan(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.with("upkeep")
	r.agentReady()
	r.nad("bridge", bridgeConfig)
	r.create("lives", "bridge")
	r.create("lost", "bridge")
	r.running("lives", "lost")
	r.createOrphan(r.get("lost"))
	r.orphanRemoved()
	r.hasLinks("lives", "net1")
	r.remove("lives")
}

// orphanID is the ID of the sandbox from createOrphan.
const orphanID = "e2e-orphan"

// createOrphan attaches a second sandbox to a pod, then deletes the sandbox's namespace and the pod.
// The runtime does not know that sandbox, so only the agent can clean it up.
func (r *rig) createOrphan(pod *corev1.Pod) {
	r.t.Helper()
	r.write("/tmp/orphan.json", r.pluginConf())
	r.shell(fmt.Sprintf(`set -e
/usr/bin/ip netns add %[1]s
trap '/usr/bin/ip netns delete %[1]s' EXIT
export CNI_COMMAND=ADD CNI_CONTAINERID=%[1]s CNI_NETNS=/var/run/netns/%[1]s CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin
export CNI_ARGS='IgnoreUnknown=1;K8S_POD_NAMESPACE=%[2]s;K8S_POD_NAME=%[3]s;K8S_POD_UID=%[4]s'
/opt/cni/bin/weft-cni </tmp/orphan.json >&2`, orphanID, r.ns, pod.Name, pod.UID))
	has(r.t, r.orphanFiles(), "/var/lib/weft/attachments/", "/var/lib/cni/networks/lab/")
	r.remove(pod.Name)
	r.step("created an orphan")
}

// pluginConf returns the configuration that the runtime passes to weft-cni.
func (r *rig) pluginConf() string {
	r.t.Helper()
	var list struct {
		Name, CNIVersion string
		Plugins          []map[string]any
	}
	if err := json.Unmarshal([]byte(r.file(publishedConf)), &list); err != nil {
		r.t.Fatal(err)
	}
	conf := list.Plugins[0]
	conf["name"], conf["cniVersion"] = list.Name, list.CNIVersion
	return r.json(conf)
}

// orphanFiles lists the orphan's record and leases.
func (r *rig) orphanFiles() string {
	return r.shell("grep -ls " + orphanID + " /var/lib/weft/attachments/* /var/lib/cni/networks/*/* || true")
}

// orphanRemoved waits for the cleanup, which starts two minutes after the pod was deleted.
func (r *rig) orphanRemoved() {
	r.t.Helper()
	eventually.Within(r.t, 2*time.Minute+r.timeout, "the orphan to be removed", func() error {
		if left := r.orphanFiles(); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

// sandboxOf returns the sandbox ID in a pod's record.
func (r *rig) sandboxOf(pod *corev1.Pod) string {
	r.t.Helper()
	out := r.shell("grep -l " + string(pod.UID) + " /var/lib/weft/attachments/*")
	name := strings.TrimSpace(out)
	return strings.TrimSuffix(name[strings.LastIndex(name, "/")+1:], "-eth0.jsonl")
}
