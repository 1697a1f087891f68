// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/test/binaries"
)

// agentPod returns a pod that has an agent's labels and a node report.
func (r *rig) agentPod(namespace, name string, report *nodereport.Report) string {
	return r.json(map[string]any{"apiVersion": "v1", "kind": "Pod", "metadata": map[string]any{
		"namespace": namespace, "name": name, "annotations": map[string]string{nodereport.Annotation: r.json(report)},
		"labels": map[string]string{"app.kubernetes.io/name": "weft", "app.kubernetes.io/component": "agent"},
	}})
}

// lastReport returns the node report that an agent last sent, or nil.
func (r *rig) lastReport(agent string) (report *nodereport.Report) {
	for _, req := range r.server.Requests() {
		var patch struct {
			Metadata struct{ Annotations map[string]string }
		}
		if req.Name == agent && json.Unmarshal([]byte(req.Body), &patch) == nil {
			report = nodereport.Parse(patch.Metadata.Annotations)
		}
	}
	return report
}

func TestNewNodeLearnsOfSecondPluginDirectory(t *testing.T) {
	r := newRig(t)
	r.installPlugin()
	if err := os.Remove(filepath.Join(r.binDir(), "pa")); err != nil {
		t.Fatal(err)
	}
	r.server.Apply(r.agentPod("kube-system", "old", nil))
	r.server.Apply(r.agentPod("kube-system", "new", nil))
	r.server.Apply(r.pod("p", "neta"))
	add := func() {
		t.Helper()
		cmd := r.call("ADD", "p", podAnnotations("neta"))
		cmd.Env = append(cmd.Env, "CNI_PATH="+r.binDir()+"/:"+binaries.Delegate(t, "pa"))
		if out, err := cmd.Output(); err != nil {
			t.Fatalf("ADD: %v: %s", err, out)
		}
	}

	// The first node published without the check.
	r.startReady()
	add()
	r.stop() // a starting agent reports at once
	r.startReady("POD_NAMESPACE=kube-system", "POD_NAME=old")
	var evidence *nodereport.Report
	r.await("the report to name the plugin", func() bool {
		evidence = r.lastReport("old")
		return evidence != nil && slices.Equal(evidence.OtherPlugins, []string{"pa"})
	})
	r.del("p")
	r.stop()

	if err := os.Remove(r.published()); err != nil {
		t.Fatal(err)
	}
	r.set("checkPlugins", true)
	r.server.Apply(r.agentPod("default", "forged", evidence))
	r.server.Apply(r.agentPod("kube-system", "old", &nodereport.Report{BinDir: "/other/bin", OtherPlugins: []string{"pa"}}))
	r.server.Apply(r.agentPod("kube-system", "other", &nodereport.Report{BinDir: r.binDir(), OtherPlugins: []string{"pc"}}))
	r.start("POD_NAMESPACE=kube-system", "POD_NAME=new")
	r.await("the agent to refuse without evidence", func() bool {
		_, text := r.get("/readyz")
		return strings.Contains(text, "plugin pa of")
	})
	r.stop()

	r.server.Apply(r.agentPod("kube-system", "old", evidence))
	r.startReady("POD_NAMESPACE=kube-system", "POD_NAME=new")
	add()
}
