// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// diagnosisCase gives the objects of a cluster, and what explain pod must say about the pod app.
type diagnosisCase struct {
	objects   []string
	forbidden string   // a resource that the user may not read
	cause     cause.ID // empty for no failure
	says      string   // in the message, the remedy or a warning
}

func (c diagnosisCase) run(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(strings.Join(c.objects, "\n---\n"))
	if c.forbidden != "" {
		server.Inject(kubetest.Fault{Resource: c.forbidden, Status: 403})
	}
	api, err := cluster.Config{Path: server.Kubeconfig(nil)}.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	got, err := FromCluster(t.Context(), api, "default", "app", "", "")
	if err != nil {
		t.Fatal(err)
	}
	f := got.Diagnosis.Failure
	if f == nil {
		f = &Failure{}
	}
	if text := fmt.Sprintln(f.Message, f.Remedy, got.Diagnosis.Warnings); f.Cause != c.cause || !strings.Contains(text, c.says) {
		t.Errorf("got the cause %q and %s want %q and %q; not checked: %q", f.Cause, text, c.cause, c.says, got.Diagnosis.Unseen)
	}
	if strings.Contains(f.Remedy, "forged") {
		t.Errorf("an event's text is in the remedy: %s", f.Remedy)
	}
}

func nodeWith(name, ready, message string) string {
	return fmt.Sprintf(`{kind: Node, metadata: {name: %s, namespace: ""}, status: {conditions: [{type: Ready, status: %q, message: %q}]}}`, name, ready, message)
}

func agentWith(ready, report string) string {
	return fmt.Sprintf(`{kind: Pod, spec: {nodeName: n1}, status: {conditions: [{type: Ready, status: %q}]}, metadata: {name: agent, namespace: kube-system,
  labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}, annotations: {weftnet.github.io/node-report: '{%s}'}}}`, ready, report)
}

func appEvent(reason, message string) string {
	return fmt.Sprintf(`{kind: Event, metadata: {name: e}, involvedObject: {uid: app}, reason: %s, message: %q}`, reason, message)
}

func unscheduledApp(spec, message string) string {
	return fmt.Sprintf(`{kind: Pod, metadata: {name: app, uid: app}, spec: {%s},
  status: {conditions: [{type: PodScheduled, status: "False", message: %q}]}}`, spec, message)
}

// The messages are those of the lab's TestBrokenNode, which also tries the remedies.
func TestRuntimeCannotFindWeftCNI(t *testing.T) {
	const (
		app       = `{kind: Pod, metadata: {name: app, uid: app}, spec: {nodeName: n1}}`
		deleted   = `{kind: Pod, metadata: {name: app, uid: app, deletionTimestamp: "2026-01-01T00:00:00Z"}, spec: {nodeName: n1}}`
		reinstall = "kubectl delete pod -n kube-system agent"
		setValue  = "directories.cniBin=/usr/lib/cni "
		compare   = "if it is not /opt/cni/bin, set the Helm value directories.cniBin to it"
	)
	unfound := func(dir string) string { return `failed to find plugin "weft-cni" in path [` + dir + `]` }
	failed := func(message string) string {
		return appEvent("FailedCreatePodSandBox", `plugin type="weft-cni" failed (add): `+message)
	}
	ready, notReady := nodeWith("n1", "True", ""), nodeWith("n1", "False", unfound("/usr/lib/cni"))
	agent := agentWith("True", `"binDir": "/opt/cni/bin", "plugins": ["bridge", "weft-cni"]`)
	lost := agentWith("True", `"binDir": "/opt/cni/bin", "plugins": ["bridge"], "problems": ["weft-cni is missing"]`)
	tainted := unscheduledApp("", "0/1 nodes are available: 1 node(s) had untolerated taint(s).")

	for name, c := range map[string]diagnosisCase{
		"removed":         {objects: []string{app, ready, lost, failed(unfound("/opt/cni/bin"))}, says: reinstall},
		"expired events":  {objects: []string{app, ready, lost}, says: reinstall},
		"a deleted pod":   {objects: []string{deleted, ready, lost, appEvent("FailedKillPod", fmt.Sprintf("%q", unfound("/opt/cni/bin")))}, says: reinstall},
		"containerd 1.7":  {objects: []string{app, ready, agent, failed(unfound("/usr/lib/cni"))}, says: compare},
		"a forged event":  {objects: []string{app, ready, agent, failed(unfound("/tmp/forged"))}, says: compare},
		"containerd 2":    {objects: []string{app, notReady, agent, appEvent("NetworkNotReady", unfound("/tmp/forged"))}, says: setValue},
		"no event":        {objects: []string{app, notReady, agent}, says: setValue},
		"no other node":   {objects: []string{tainted, notReady, agent}, says: setValue},
		"another node":    {objects: []string{tainted, notReady, agent, nodeWith("n2", "True", "")}, cause: cause.NotScheduled, says: setValue},
		"another plugin":  {objects: []string{app, ready, agent, failed(`failed to find plugin "macvlan" in path [/opt/cni/bin]`)}, says: InstallPlugins},
		"unreadable node": {objects: []string{app, notReady, failed(unfound("/tmp/forged"))}, forbidden: "nodes", says: "otherwise delete the node's weft-agent pod"},
	} {
		if c.cause == "" {
			c.cause = cause.PluginMissing
		}
		t.Run(name, c.run)
	}
}

func TestPodWhoseClaimNeedsSchedulerOrAgent(t *testing.T) {
	const (
		own     = "networkdriver.cilium.io"
		uses    = "resourceClaims: [{name: net, resourceClaimName: net}]"
		bound   = `{kind: Pod, metadata: {name: app, uid: app}, spec: {nodeName: n1, ` + uses + `}}`
		wanted  = `{kind: ResourceClaim, metadata: {name: net}, spec: {devices: {requests: [{name: net, exactly: {deviceClassName: vf}}]}}}`
		class   = `{kind: DeviceClass, metadata: {name: vf, namespace: ""}, spec: {selectors: [{cel: {expression: 'device.driver == "` + own + `"'}}]}}`
		config  = `{kind: CiliumNetworkDriverNodeConfig, metadata: {name: n1}, spec: {pools: [{name: vf}]}, status: {conditions: [{type: Ready, status: "True"}]}}`
		overdue = "2026-01-01T00:00:00Z"
	)
	allocated := func(driver string) string {
		return `{kind: ResourceClaim, metadata: {name: net}, status: {allocation: {devices: {results: [{driver: ` + driver + `}]}}}}`
	}
	deleted := func(until, phase string) string {
		return fmt.Sprintf(`{kind: Pod, metadata: {name: app, uid: app, deletionTimestamp: %q}, spec: {nodeName: n1, %s}, status: {phase: %s}}`, until, uses, phase)
	}
	pending := unscheduledApp(uses, "0/1 nodes are available: 1 cannot allocate all claims.")
	renamed := strings.Replace(config, "spec: {", "spec: {driverName: vf.example.com, ", 1)
	up, down := agentWith("True", ""), agentWith("False", "")
	for name, c := range map[string]diagnosisCase{
		"nodeName":            {objects: []string{bound, wanted, up}, cause: cause.NotScheduled, says: "replace spec.nodeName with a nodeSelector"},
		"bound and allocated": {objects: []string{bound, allocated(own), up}},

		"pending, agent down": {objects: []string{pending, wanted, class, config, down}, cause: cause.AgentDown, says: "node n1 publishes no device of the network driver: weft-agent is not ready"},
		"pending, agent up":   {objects: []string{pending, wanted, class, config, up}, cause: cause.NotScheduled, says: "the pool's filter"},
		"pending, no agents":  {objects: []string{pending, wanted, class, config}, cause: cause.NotScheduled, says: "check that the node's agent runs"},

		"deleted, agent down":      {objects: []string{deleted(overdue, "Running"), allocated(own), down}, cause: cause.AgentDown, says: "weft-agent is not ready"},
		"deleted, renamed driver":  {objects: []string{deleted(overdue, "Running"), allocated("vf.example.com"), renamed, down}, cause: cause.AgentDown},
		"deleted, agent up":        {objects: []string{deleted(overdue, "Running"), allocated(own), up}},
		"deleted, another driver":  {objects: []string{deleted(overdue, "Running"), allocated("gpu.example.com"), down}},
		"deleted, in grace period": {objects: []string{deleted("2999-01-01T00:00:00Z", "Running"), allocated(own), down}},
		"deleted and ended":        {objects: []string{deleted(overdue, "Succeeded"), allocated(own), down}},
	} {
		t.Run(name, c.run)
	}
}
