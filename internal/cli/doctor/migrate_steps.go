// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/yamltext"
)

const (
	agentSet = "weft-agent"
	// toolsImage has the rm, cp and mv that Weft's image lacks.
	toolsImage = "busybox:1.37"
	// The shell variables that the user sets. A script ends at the first one that is unset.
	chartVariable = `"${CHART:?}"`
	nodeVariable  = `"${NODE:?}"`
)

// migrationPlan holds what the steps of a migration depend on.
type migrationPlan struct {
	multus   *multusSet
	settings *multusSettings
	owner    *multusOwner

	platform            string // or ""
	crio, oldKubernetes bool   // on some node
	weft                helmRelease
	installed           bool
}

// steps follows the headings of docs/migrate/multus.md.
func (p *migrationPlan) steps() []Step {
	return []Step{p.writeValues(), p.selectNodes(), p.startWeft(), p.stopMultus(), p.finish(), p.restoreMultus(), p.withdrawWeft(), p.removeWeft()}
}

// chartValues holds the values of Weft's chart that a migration sets.
type chartValues struct {
	Platform    string `json:"platform,omitempty"`
	Directories struct {
		CNIConf string `json:"cniConf,omitempty"`
		CNIBin  string `json:"cniBin,omitempty"`
	} `json:"directories,omitzero"`
	ReferencePlugins *feature `json:"referencePlugins,omitempty"`
	AdmissionPolicy  *feature `json:"admissionPolicy,omitempty"`
	Upkeep           struct {
		HotPlug bool `json:"hotPlug"`
	} `json:"upkeep,omitzero"`
	Agent struct {
		Config struct {
			CNI json.RawMessage `json:"cni"`
		} `json:"config"`
	} `json:"agent"`
}

type feature struct {
	Enabled bool `json:"enabled"`
}

func (p *migrationPlan) writeValues() Step {
	v := chartValues{Platform: p.platform}
	usual := layoutOf(p.platform)
	if p.settings.confDir != usual.confDir {
		v.Directories.CNIConf = p.settings.confDir
	}
	if p.settings.binDir != usual.binDir {
		v.Directories.CNIBin = p.settings.binDir
	}
	if p.multus.installsPlugins() || slices.Contains([]string{"k3s", "talos", "kind"}, p.platform) {
		v.ReferencePlugins = &feature{Enabled: true}
	}
	if p.oldKubernetes {
		v.AdmissionPolicy = &feature{Enabled: false}
	}
	v.Upkeep.HotPlug = p.owner.hotPlug
	v.Agent.Config.CNI = p.settings.cni.Bytes()
	text, _ := yamltext.Marshal(v) // it holds only valid JSON
	return Step{ID: "values", Title: "1. Write Weft's values", Commands: []string{withInput("cat > weft-values.yaml", text)}}
}

func (p *migrationPlan) selectNodes() Step {
	s := Step{
		ID: "select", Title: "2. Select nodes by label",
		Notes:    []string{"Set CHART to Weft's packaged chart. Nothing changes on the nodes yet."},
		Commands: []string{p.patchMultus(json.RawMessage(`{"type":"OnDelete"}`), withSwitch(p.multus.Spec.Template.Spec.Affinity))},
	}
	if p.installed {
		s.Notes = append(s.Notes, "Weft is installed already. Compare weft-values.yaml with the output of: "+p.helm("get values", ""))
		return s
	}
	s.Commands = append(s.Commands, p.helm("install", chartVariable)+" -f weft-values.yaml --set-string agent.nodeSelector.weft=on")
	return s
}

func (p *migrationPlan) startWeft() Step {
	image := fmt.Sprintf(`"$(%s get daemonset %s -o jsonpath='{..containers[0].image}')"`, kubectl(p.weft.namespace), agentSet)
	check := fmt.Sprintf("/weft doctor --migrate --root /host --conf-dir %s --bin-dir %s", quote(p.settings.confDir), quote(p.settings.binDir))
	return Step{
		ID: "start", Title: "3. Start Weft on one node",
		Notes: []string{"Set NODE to its name. The last command checks the node's files: fix every fault before step 4."},
		Commands: []string{
			"kubectl label node " + nodeVariable + " weft=on",
			"until weft doctor --migrate --cluster --node " + nodeVariable + "; do sleep 5; done",
			p.onNode(image, check),
		},
	}
}

func (p *migrationPlan) stopMultus() Step {
	s := Step{
		ID: "stop", Title: "4. Stop Multus on that node",
		Notes:    []string{"Then repeat steps 3 and 4 for the next node."},
		Commands: []string{"kubectl label node " + nodeVariable + " multus=off"},
	}
	if !p.settings.removesFile {
		remove := []string{"rm", "-f"}
		for _, name := range p.settings.files {
			remove = append(remove, quote(path.Join("/host", p.settings.confDir, name)))
		}
		s.Commands = append(s.Commands, p.onNode(toolsImage, strings.Join(remove, " ")))
	}
	s.Commands = append(s.Commands, p.waitForAgents("Ready")+" --field-selector spec.nodeName="+nodeVariable)
	if p.crio {
		name := "multus"
		if p.multus.thick {
			name = "multus-shim"
		}
		script := fmt.Sprintf("cd %s && cp weft-cni .%[2]s.new && mv .%[2]s.new %[2]s", quote(path.Join("/host", p.settings.binDir)), name)
		s.Notes = append(s.Notes, "CRI-O calls "+name+" to delete the existing pods, so the last command replaces it with weft-cni.")
		s.Commands = append(s.Commands, p.onNode(toolsImage, "sh -c "+quote(script)))
	}
	return s
}

func (p *migrationPlan) finish() Step {
	notes, commands := p.removeMultus()
	return Step{
		ID: "finish", Title: "5. Finish, when every node is done",
		Notes: append(notes, p.keepCRD()),
		Commands: slices.Concat(
			[]string{p.helm("upgrade", chartVariable) + " --reset-then-reuse-values --set agent.nodeSelector.weft=null", p.waitForRollout()},
			commands, []string{"kubectl label nodes --all weft- multus-"}),
	}
}

// removeMultus removes as much as is safe: never a CRD, or an add-on that pods still need.
func (p *migrationPlan) removeMultus() (notes, commands []string) {
	o := p.owner
	inNamespace := kubectl(p.multus.Namespace)
	deleteSet := inNamespace + " delete daemonset " + p.multus.Name
	switch {
	case o.config != nil:
		notes = []string{
			"If a file or Git defines this HelmChartConfig, make the same change there.",
			"Keep the HelmChart, and on RKE2 keep multus in the setting cni: uninstalling the chart can delete its CRDs and add-ons.",
		}
		return notes, []string{o.config.command(), inNamespace + " wait --for=delete daemonset/" + p.multus.Name + " --timeout=5m"}
	case o.reapplier != "":
		return []string{"Also remove Multus from " + o.reapplier + " before you resume it."}, []string{deleteSet}
	case o.release.name == "":
		return []string{"Multus' ConfigMap, service account and RBAC objects remain, unused. You can delete them by name."}, []string{deleteSet}
	case o.ownsCRDs || len(o.addOns) > 0:
		notes = []string{
			"Do not uninstall the release " + o.release.name + ", which supplies CRDs or add-ons.",
			"Its next upgrade brings Multus back, unless its values turn the DaemonSet off.",
		}
		return notes, []string{deleteSet}
	}
	return nil, []string{"helm uninstall " + quote(o.release.name) + " -n " + quote(o.release.namespace) + " --wait"}
}

// command creates the object or patches it. kubectl apply would drop the other fields of an existing one.
func (c *chartConfig) command() string {
	spec, _ := yamltext.Marshal(map[string]helmChartSpec{"spec": c.spec}) // strings cannot fail
	if c.exists {
		return withInput(kubectl(c.namespace)+" patch helmchartconfig "+c.name+" --type=merge --patch-file=/dev/stdin", spec)
	}
	manifest := fmt.Appendf(nil, "apiVersion: helm.cattle.io/v1\nkind: HelmChartConfig\nmetadata: {name: %q}\n%s", c.name, spec)
	return withInput(kubectl(c.namespace)+" create -f -", manifest)
}

// keepCRD names the usual way of removing Multus that would delete every NAD.
func (p *migrationPlan) keepCRD() string {
	const why = " That deletes the NetworkAttachmentDefinition CRD, and with it all your networks."
	switch {
	case p.owner.release.name != "":
		return "Keep the CRD " + nadCRD + ". Deleting it deletes all your networks."
	case p.platform == "microk8s":
		return "Never run microk8s disable multus." + why
	case p.platform == "talos":
		return "If the machine configuration lists Multus' manifest, replace that with the CRD alone. Never run kubectl delete -f on it." + why
	}
	return "Never run kubectl delete -f on Multus' manifest." + why
}

func (p *migrationPlan) restoreMultus() Step {
	affinity := p.multus.Spec.Template.Spec.Affinity
	strategy := p.multus.Spec.UpdateStrategy
	if hasSwitch(affinity) || strategy == nil { // step 2 has replaced it
		strategy = json.RawMessage(`{"type":"RollingUpdate"}`)
	}
	s := Step{
		ID: "restore", Title: "To roll back before step 5: restore Multus",
		Commands: []string{p.patchMultus(strategy, withoutSwitch(affinity))},
	}
	if p.settings.sortsFirst() {
		s.Notes = []string{"Each agent stops being Ready when Multus has taken over its node."}
		s.Commands = append(s.Commands, p.waitForAgents("Ready=false"))
	}
	return s
}

func (p *migrationPlan) withdrawWeft() Step {
	return Step{
		ID: "withdraw", Title: "Then withdraw Weft",
		Commands: []string{p.helm("upgrade", chartVariable) + " --reuse-values --set uninstall.enabled=true"},
	}
}

func (p *migrationPlan) removeWeft() Step {
	return Step{
		ID: "remove", Title: "Then remove Weft",
		Notes:    []string{"The first command waits until you have recreated the pods that got secondary networks from Weft."},
		Commands: []string{p.waitForRollout(), p.helm("uninstall", ""), "kubectl label nodes --all weft- multus-"},
	}
}

func kubectl(namespace string) string { return "kubectl -n " + namespace }

func (p *migrationPlan) helm(command, chart string) string {
	return strings.TrimSpace("helm "+command+" "+quote(p.weft.name)+" "+chart) + " -n " + p.weft.namespace
}

func (p *migrationPlan) waitForRollout() string {
	return kubectl(p.weft.namespace) + " rollout status daemonset/" + agentSet
}

func (p *migrationPlan) waitForAgents(condition string) string {
	return fmt.Sprintf("%s wait pod --for=condition=%s --timeout=3m -l %s", kubectl(p.weft.namespace), condition, nodereport.AgentSelector)
}

// onNode runs a command in a pod that has the node's files at /host. It needs no shell on the node.
func (p *migrationPlan) onNode(image, command string) string {
	return fmt.Sprintf("%s debug node/%s --profile=general --quiet --attach \\\n  --image=%s \\\n  -- %s", kubectl(p.weft.namespace), nodeVariable, image, command)
}

func (p *migrationPlan) patchMultus(strategy json.RawMessage, affinity *corev1.Affinity) string {
	const patch = `[{"op":"add","path":"/spec/updateStrategy","value":%s},{"op":"add","path":"/spec/template/spec/affinity","value":%s}]`
	value, _ := json.Marshal(affinity) // strings and numbers cannot fail
	return fmt.Sprintf("%s patch daemonset %s --type=json \\\n  -p %s", kubectl(p.multus.Namespace), p.multus.Name, quote(fmt.Sprintf(patch, strategy, value)))
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// quote makes a text one word for a POSIX shell.
func quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// withInput gives a command a YAML mapping as its input. No line of that can end the here-document,
// because each one is indented or has a key.
func withInput(command string, yaml []byte) string {
	return command + " <<'EOF'\n" + string(yaml) + "EOF"
}
