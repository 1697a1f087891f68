// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	kversion "k8s.io/apimachinery/pkg/util/version"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/daemonset"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/kube/rest"
)

// preflight checks a cluster that has no agents.
func (d *ClusterDoctor) preflight(ctx context.Context) {
	d.Info(checks.Install, "no weft-agent pod exists; checking whether Weft can be installed")

	byRuntime := map[string][]string{}
	byPlatform := map[string][]string{}
	byKubelet := map[string][]string{}
	for _, node := range d.nodes {
		if problem := cluster.NodeProblem(&node); problem != "" {
			d.AddAt(ResultFault, checks.Nodes, "node "+node.Name, "", problem, "make the node ready first; Weft needs a working primary CNI plugin")
		}
		info := node.Status.NodeInfo
		byRuntime[info.ContainerRuntimeVersion] = append(byRuntime[info.ContainerRuntimeVersion], node.Name)
		byKubelet[info.KubeletVersion] = append(byKubelet[info.KubeletVersion], node.Name)
		if name := platform(&node); name != "" {
			byPlatform[name] = append(byPlatform[name], node.Name)
		}
	}

	for _, v := range slices.Sorted(maps.Keys(byKubelet)) {
		d.checkKubelet(v, output.Some(byKubelet[v]))
	}
	for _, r := range slices.Sorted(maps.Keys(byRuntime)) {
		if v, ok := strings.CutPrefix(r, "containerd://"); ok && olderThan(v, 1, 6) {
			d.Add(ResultFault, checks.Runtime, r+" on "+output.Some(byRuntime[r])+" does not support CNI 1.0.0", "upgrade containerd to 1.6 or later")
		} else {
			d.Info(checks.Runtime, "%s on %s", cmp.Or(r, "unknown"), output.Some(byRuntime[r]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byPlatform)) {
		d.Add(ResultInfo, checks.Platform, "detected "+name+" on "+output.Some(byPlatform[name]), platformRemedy(name))
	}

	d.checkInstallPermissions(ctx)
}

// platformRemedy says which value of platform to install with, or returns "" if the default will do.
func platformRemedy(name string) string {
	switch layoutOf(name).platform {
	case "generic":
		return ""
	case "k3s": // it points containerd to its own directories only while it runs its bundled flannel
		return "with k3s' own flannel, install the chart with --set platform=k3s; with another primary network, such as Cilium, do not set platform"
	}
	return "install the chart with --set platform=" + name
}

func olderThan(text string, major, minor uint) bool {
	v, err := kversion.ParseGeneric(text)
	return err == nil && v.LessThan(kversion.MajorMinor(major, minor))
}

func (d *ClusterDoctor) checkKubelet(v, nodes string) {
	check := checks.Kubernetes
	_, err := kversion.ParseGeneric(v)
	switch text := cmp.Or(v, "unknown version") + " on " + nodes; {
	case err != nil:
		d.Info(check, "%s; Weft needs 1.30 or later", text)
	case olderThan(v, 1, 30):
		d.Add(ResultFault, check, text+" is too old", "upgrade Kubernetes to 1.30 or later")
	case olderThan(v, 1, 32):
		d.Add(ResultWarn, check, text+" is too old for the agent's admission policy (1.32) and the network driver (1.34)",
			"install the chart with --set admissionPolicy.enabled=false")
	case olderThan(v, 1, 34):
		d.Info(check, "%s; the optional network driver needs 1.34", text)
	default:
		d.OK(check, "%s", text)
	}
}

// platform guesses the chart's platform value from a Node, or returns "".
func platform(node *corev1.Node) string {
	for _, name := range []string{"k3s", "rke2", "k0s", "gke"} {
		if strings.Contains(node.Status.NodeInfo.KubeletVersion, name) {
			return name
		}
	}
	switch {
	case node.Labels["microk8s.io/cluster"] != "":
		return "microk8s"
	case strings.HasPrefix(node.Status.NodeInfo.OSImage, "Talos"):
		return "talos"
	case strings.HasPrefix(node.Spec.ProviderID, "kind://"):
		return "kind"
	}
	return ""
}

func (d *ClusterDoctor) checkInstallPermissions(ctx context.Context) {
	var missing []string
	for _, name := range []string{
		"customresourcedefinitions.apiextensions.k8s.io", "clusterroles.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io",
		"daemonsets.apps", "validatingadmissionpolicies.admissionregistration.k8s.io",
	} {
		resource, group, _ := strings.Cut(name, ".")
		allowed, err := d.api.Allowed(ctx, rest.Access{Verb: "create", Group: group, Resource: resource}, "")
		if err != nil {
			d.Skip("your permission to install: %v", err)
			return
		}
		if !allowed {
			missing = append(missing, resource)
		}
	}
	if len(missing) > 0 {
		d.Add(ResultFault, checks.Rights, "you lack the RBAC permission to create "+strings.Join(missing, ", "), "install Weft as a cluster administrator")
		return
	}
	d.OK(checks.Rights, "you may create CRDs, cluster roles, admission policies and DaemonSets")
}

// checkOtherSoftware looks for DaemonSets and settings that affect Weft.
func (d *ClusterDoctor) checkOtherSoftware(ctx context.Context) {
	d.checkWhereaboutsStopped(ctx)
	replacesMultus := !d.cniDisabled()
	for _, set := range d.sets {
		if replacesMultus {
			d.checkHotPlugController(set)
		}
		switch name := set.Name; {
		case name == daemonset.Agent && len(d.agents) == 0:
			d.AddAt(ResultFault, checks.Install, set.String(), "", "has no pods, so no agent runs",
				"check that nodes match the Helm value agent.nodeSelector: kubectl describe daemonset -n "+set.Namespace+" "+name)
		case cluster.IsPolicyDaemon(name):
			d.otherEnforcer = set.String()
		case strings.HasPrefix(name, "istio-cni"), name == "linkerd-cni":
			d.Info(checks.Mesh, "%s appends its plugin to Weft's CNI configuration; Weft preserves that entry", set)
		case name == "cilium":
			d.checkCilium(ctx, set.Namespace)
		}
	}
}

func (d *ClusterDoctor) warnAboutMultus() {
	if d.cniDisabled() {
		return
	}
	for _, set := range d.sets {
		if set.AsMultus() != nil {
			d.AddAt(ResultWarn, checks.Multus, set.String(), "", "Multus is installed, and Weft replaces it", "weft doctor --migrate --cluster prints the steps")
		}
	}
}

func (r *Report) checkHotPlugController(set *daemonset.Set) {
	if set.IsHotPlugController() {
		r.AddAt(ResultWarn, checks.HotPlug, set.String(), "", "needs the Multus daemon and does not work with Weft",
			"remove it together with Multus, and enable Weft's hot-plug with the Helm value upkeep.hotPlug=true")
	}
}

// IsNode reports whether the file system at root has a kubelet's or Weft's directory.
// /etc/cni is no evidence, because container tools create it on workstations too.
func IsNode(root string) bool {
	dirs := []string{"/run/weft", netconf.Defaults().StateDir}
	for _, l := range layouts() {
		dirs = append(dirs, l.kubeletDir)
	}
	return slices.ContainsFunc(dirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(root, dir))
		return !errors.Is(err, fs.ErrNotExist)
	})
}
