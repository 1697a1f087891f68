// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/daemonset"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/yamltext"
)

const (
	nadCRD = "network-attachment-definitions.k8s.cni.cncf.io"
	// rancherChart is the chart that k3s and RKE2 install. Its pods have its name as the label app.
	rancherChart = "rke2-multus"
)

// helmRelease identifies a Helm release. It is zero for an object that Helm does not manage.
type helmRelease struct{ namespace, name string }

func releaseOf(annotations map[string]string) helmRelease {
	return helmRelease{annotations["meta.helm.sh/release-namespace"], annotations["meta.helm.sh/release-name"]}
}

// multusOwner describes what installed Multus, and what else it supplies.
type multusOwner struct {
	release   helmRelease
	config    *chartConfig // nil unless k3s or RKE2 manages the release
	reapplier string       // a tool that applies Multus' objects again, or ""
	hotPlug   bool         // the dynamic networks controller runs
}

// chartConfig is the HelmChartConfig that leaves Multus out of rancherChart.
type chartConfig struct {
	namespace, name string
	exists          bool
	spec            helmChartSpec // the fields to set
}

// findOwner reports what manages Multus' DaemonSet.
func (c *clusterMigration) findOwner(ctx context.Context, m *daemonset.Multus) *multusOwner {
	o := &multusOwner{release: releaseOf(m.Annotations), reapplier: reapplier(m.Set)}
	o.hotPlug = slices.ContainsFunc(c.sets, func(s *daemonset.Set) bool {
		return s.IsHotPlugController() && (s.Namespace == m.Namespace || s.Namespace == "kube-system") // a tenant must not add privileges
	})
	if o.release.name != "" {
		c.findHelmChart(ctx, m, o)
		c.Info(checks.MultusChart, "%s belongs to the Helm release %s/%s", m, o.release.namespace, o.release.name)
		c.reportAddOns(m, o.release)
	}
	if o.reapplier != "" {
		c.AddAt(doctor.ResultInfo, checks.MultusChart, m.String(), "", "is managed by "+o.reapplier+", which needs no pause; remove Multus there in step 3", "")
	}
	if m.Sidecar() {
		c.Info(checks.MultusChart, "Multus is the container %s of %s; the steps keep that DaemonSet, because it has other containers", m.Container.Name, m)
	}
	return o
}

// reportAddOns names the other DaemonSets of Multus' release.
func (c *clusterMigration) reportAddOns(m *daemonset.Multus, release helmRelease) {
	for _, s := range c.sets {
		switch {
		case s == m.Set || releaseOf(s.Annotations) != release:
		case s.IsHotPlugController(): // reported with the other software
		case s.Has("whereabouts"):
			c.Info(checks.MultusChart, "the release also supplies whereabouts (%s); the steps keep it, and docs/migrate/whereabouts.md replaces it", s)
		case s.Has("dhcp"):
			c.Info(checks.MultusChart, "the release also supplies the DHCP daemon (%s); the steps keep it, and docs/guides/dhcp.md replaces it", s)
		default:
			c.Info(checks.MultusChart, "the release also supplies %s; the steps keep it", s)
		}
	}
}

// reapplier names the operator or tool that keeps a DaemonSet in line with a source, from the marks that it leaves.
func reapplier(s *daemonset.Set) string {
	if len(s.OwnerReferences) > 0 {
		owner := cmp.Or(metav1.GetControllerOf(s), &s.OwnerReferences[0])
		return "the " + owner.Kind + " " + owner.Name
	}
	for _, mark := range []struct{ key, tool string }{
		{"helm.toolkit.fluxcd.io/name", "the Flux HelmRelease "},
		{"kustomize.toolkit.fluxcd.io/name", "the Flux Kustomization "},
		{"argocd.argoproj.io/tracking-id", "the Argo CD application "},
		{"argocd.argoproj.io/instance", "the Argo CD application "},
		{"objectset.rio.cattle.io/owner-name", "the k3s or RKE2 manifest "},
	} {
		if name, _, _ := strings.Cut(cmp.Or(s.Labels[mark.key], s.Annotations[mark.key]), ":"); name != "" {
			return mark.tool + name
		}
	}
	return ""
}

// findHelmChart sets o.config if the helm-controller of k3s or RKE2 manages the release.
func (c *clusterMigration) findHelmChart(ctx context.Context, m *daemonset.Multus, o *multusOwner) {
	const version = "helm.cattle.io/v1"
	charts, err := c.api.Find(ctx, rest.Query{Resource: rest.NewResource("HelmChart", version, "helmcharts"), Fields: "metadata.name=" + o.release.name})
	if err != nil && !cluster.NotServed(err) {
		c.Skip("whether a HelmChart object manages Multus: %v", err)
	}
	i := slices.IndexFunc(charts, func(c rest.Object) bool {
		return c.Meta.Name == o.release.name && cmp.Or(specOf(&c).TargetNamespace, c.Meta.Namespace) == o.release.namespace
	})
	if i < 0 {
		return
	}

	chart := &charts[i].Meta
	if m.Spec.Template.Labels["app"] != rancherChart {
		o.reapplier = "the HelmChart " + chart.Name
		return
	}

	config, err := c.api.Get(ctx, rest.NewResource("HelmChartConfig", version, "helmchartconfigs"), chart.Namespace, chart.Name)
	wanted := &chartConfig{namespace: chart.Namespace, name: chart.Name, exists: err == nil}
	switch {
	case wanted.exists:
		wanted.spec.ValuesContent, err = withoutMultus(specOf(config).ValuesContent)
	case rest.NotFound(err):
		// A new object's default would override the chart's, and uninstall it after a failed upgrade.
		wanted.spec.FailurePolicy = specOf(&charts[i]).FailurePolicy
		wanted.spec.ValuesContent, err = withoutMultus("")
	}
	if err != nil {
		c.Skip("the HelmChartConfig %s: %v", chart.Name, err)
		o.reapplier = "the HelmChart " + chart.Name
		return
	}
	o.config = wanted
}

// helmChartSpec is the part of a HelmChart or HelmChartConfig that doctor uses.
type helmChartSpec struct {
	TargetNamespace string `json:"targetNamespace,omitempty"`
	FailurePolicy   string `json:"failurePolicy,omitempty"`
	ValuesContent   string `json:"valuesContent,omitempty"`
}

func specOf(o *rest.Object) helmChartSpec {
	var object struct{ Spec helmChartSpec }
	_ = json.Unmarshal(o.Raw, &object) // the API server has validated it
	return object.Spec
}

// withoutMultus changes the values of rancherChart so that it keeps everything but Multus and its controller.
func withoutMultus(values string) (string, error) {
	var all map[string]any // the chart's values have no fixed shape
	if err := yaml.Unmarshal([]byte(values), &all); err != nil {
		return "", fmt.Errorf("valuesContent: %w", err)
	}
	if all == nil {
		all = map[string]any{}
	}
	for section, key := range map[string]string{"manifests": "daemonSet", "dynamicNetworksController": "enabled"} {
		keys, ok := all[section].(map[string]any)
		if !ok {
			keys = map[string]any{}
		}
		keys[key] = false
		all[section] = keys
	}
	text, err := yamltext.Marshal(all)
	return string(text), err
}
