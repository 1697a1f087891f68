// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/kube/rest"
)

// MigrateCluster checks a cluster for a migration from Multus, and returns the steps of that migration.
// It needs only the API server. If node is set, it checks instead that Multus can be stopped there.
func MigrateCluster(ctx context.Context, api *rest.Client, node string) (*Report, error) {
	d, err := newClusterDoctor(ctx, api, newReport())
	if err != nil {
		return nil, err
	}
	if node != "" {
		return d.Report, d.checkTakeOver(ctx, node)
	}
	if err := d.listDaemonSets(ctx); err != nil {
		return nil, err
	}
	if d.refuseOpenShift() {
		return d.Report, nil
	}
	d.checkOtherSoftware(ctx)
	if len(d.agents) == 0 {
		d.preflight(ctx)
	}
	plan := d.planMigration(ctx)
	if !d.listNetworks(ctx) {
		return d.Report, nil
	}
	settings := &netconf.Object{}
	if plan != nil {
		settings = plan.settings.cni
		d.checkSuppliedPlugins(plan.multus)
	}
	pods, err := api.List(ctx, rest.Pods(), "")
	if err != nil {
		d.skip("pods, and whether Weft accepts their annotations: %v", err)
	}
	objects := lint.Objects{NADs: d.nads, Pods: slices.DeleteFunc(pods, needsNoNetworks)}
	confDir := cmp.Or(settings.Text("networkConfDir"), netconf.Defaults().ConfDir)
	d.addMigrationLint(lint.LintOnNode(ctx, settings, confDir, objects), objects)
	d.checkIsolation(settings)
	return d.Report, nil
}

// addSteps adds the cluster's steps to the check of one node.
func (m *migration) addSteps(ctx context.Context) {
	d, err := newClusterDoctor(ctx, m.API, m.Report)
	if err == nil {
		err = d.listDaemonSets(ctx)
	}
	if err != nil {
		m.skip("this cluster's steps, and the dynamic networks controller: %v", err)
		return
	}
	for _, s := range d.sets {
		d.checkHotPlugController(s)
	}
	if !d.refuseOpenShift() {
		d.planMigration(ctx)
	}
}

const openShiftText = "OpenShift is not supported, because its network operator manages Multus and restores it"

// refuseOpenShift reports whether the cluster runs OpenShift or OKD, and adds a fault if so.
func (d *clusterDoctor) refuseOpenShift() bool {
	found := slices.ContainsFunc(d.nodes, func(n corev1.Node) bool { return n.Labels["node.openshift.io/os_id"] != "" }) ||
		slices.ContainsFunc(d.sets, func(s *daemonSet) bool { return s.Namespace == "openshift-multus" })
	if found {
		d.add(ResultFault, "platform", openShiftText, "keep Multus on this cluster")
	}
	return found
}

// planMigration sets d.Steps. It returns nil if there are none.
func (d *clusterDoctor) planMigration(ctx context.Context) *migrationPlan {
	m := d.findMultus()
	if m == nil {
		return nil
	}
	p := &migrationPlan{multus: m, multusOff: d.multusOff(), weft: helmRelease{"kube-system", "weft"}}
	for i := range d.nodes {
		node := &d.nodes[i]
		p.platform = cmp.Or(p.platform, platform(node))
		p.crio = p.crio || strings.HasPrefix(node.Status.NodeInfo.ContainerRuntimeVersion, "cri-o")
		p.oldKubernetes = p.oldKubernetes || olderThan(node.Status.NodeInfo.KubeletVersion, 1, 32)
	}
	for _, s := range d.sets {
		// Anyone can create a DaemonSet of this name, but not its pods; see cluster.Agents.
		if s.Name == agentSet && (s.Namespace == "kube-system" || d.hasAgentIn(s.Namespace)) {
			p.agents = s
			p.weft = helmRelease{s.Namespace, cmp.Or(releaseOf(s.Annotations).name, "weft")}
		}
	}
	p.settings = d.readSettings(ctx, m, layoutOf(p.platform))
	d.chooseConfName(p)
	p.owner = d.findOwner(ctx, m)
	d.Steps = p.steps()
	return p
}

// crioDeletes is why Weft's file must not sort before Multus' there: CRI-O's GC lists no running pods for
// any network but the first.
const crioDeletes = "when CRI-O restarts, it deletes the interfaces of the pods that Multus attached"

func migrationConfName(crio bool) string {
	if crio {
		return multus.After
	}
	return multus.Before
}

// chooseConfName decides when Weft takes a node.
func (d *clusterDoctor) chooseConfName(p *migrationPlan) {
	m, file := p.multus, p.settings.files[0]
	name := migrationConfName(p.crio)
	p.settings.cni.Set("confName", netconf.String(name))
	p.waits = p.crio || file < name
	if p.crio && file > name {
		d.addAt(ResultWarn, settingsCheck, m.String(), "", "writes "+file+", which sorts after Weft's file; "+crioDeletes,
			"run step 3 right after step 2, and do not restart CRI-O in between")
	}
	if !p.crio && m.rejectsConflist() {
		d.addAt(ResultWarn, settingsCheck, m.String(), "--cni-version", "keeps Multus from starting beside Weft, whose file has another version",
			"this matters only for a rollback, in which you must restart Multus' pods right after withdrawing Weft")
	}
}

func (d *clusterDoctor) hasAgentIn(namespace string) bool {
	for _, agent := range d.agents {
		if agent.Namespace == namespace {
			return true
		}
	}
	return false
}

func (d *clusterDoctor) multusOff() bool {
	return slices.ContainsFunc(d.nodes, func(n corev1.Node) bool { return n.Labels["multus"] == "off" })
}

// findMultus returns Multus' DaemonSet, or nil if there is not exactly one.
func (d *clusterDoctor) findMultus() *multusSet {
	const check = "multus"
	var all []*multusSet
	for _, s := range d.sets {
		// A tenant can create one whose pods are refused, and so choose the names and paths in the steps.
		if m := asMultus(s); m != nil && (m.Status.Pods > 0 || m.Namespace == "kube-system" || d.multusOff()) {
			all = append(all, m)
		}
	}
	// A DaemonSet without pods may be for another architecture, or be a tenant's.
	if running := slices.DeleteFunc(slices.Clone(all), func(m *multusSet) bool { return m.Status.Pods == 0 }); len(running) > 0 {
		all = running
	}
	switch len(all) {
	case 0:
		d.info(check, "no DaemonSet runs Multus, so there are no steps; docs/install.md installs Weft")
		return nil
	case 1:
		d.info(check, "%s runs %s", all[0], all[0].container.Image)
		return all[0]
	}
	var names []string
	for _, m := range all {
		names = append(names, m.Namespace+"/"+m.Name)
	}
	d.add(ResultFault, check, "several DaemonSets run Multus, but the steps are for one: "+output.Some(names), "replace them with one DaemonSet for all nodes")
	return nil
}

// checkTakeOver checks that Weft would attach a node's new pods if Multus' file disappeared now.
func (d *clusterDoctor) checkTakeOver(ctx context.Context, name string) error {
	const check = "take-over"
	i := slices.IndexFunc(d.nodes, func(n corev1.Node) bool { return n.Name == name })
	if i < 0 {
		return errors.New("node " + name + " not found, or it does not run Linux")
	}
	d.Node = name
	agent := d.agents[name]
	if agent == nil || agent.Report == nil || agent.Report.Conflist == "" || agent.DeletionTimestamp != nil {
		problem, remedy := agent.Problem()
		if agent != nil && agent.Report != nil && len(agent.Report.Problems) > 0 {
			problem = agent.Report.Problems[0] // the next one only says that Multus' file is first
		}
		d.add(ResultFault, check, "Weft has not written its conflist yet: "+cmp.Or(problem, "the agent is older than this command"),
			"keep Multus running on this node; if this lasts, "+cmp.Or(remedy, "install the chart of this command's version"))
		return nil
	}
	d.ok(check, "%s is in place, so Multus can be stopped on this node", agent.Report.Conflist)
	d.checkConfName(path.Base(agent.Report.Conflist))
	if d.listNetworks(ctx) {
		needed := get.NeededPlugins(d.nads)
		for _, plugin := range get.NodeHealth(&d.nodes[i], agent, needed).MissingPlugins {
			d.addAt(ResultWarn, "plugins", "plugin "+plugin, "", "is missing; needed by "+output.Some(needed[plugin]), explain.InstallPlugins)
		}
	}
	return nil
}

// checkConfName warns if a starting Multus would take Weft's file for the primary network, and sort before it.
func (r *Report) checkConfName(name string) {
	if name > multus.File && !strings.HasPrefix(name, multus.File) {
		r.addAt(ResultWarn, "multus runs", "file "+name, "", "a restarting Multus would take this file for the primary network, and pods could not start",
			"install Weft with the values that weft doctor --migrate --cluster prints")
	}
}
