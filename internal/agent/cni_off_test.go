// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConflistThatIsLeftWithoutCNI(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.agentPod("kube-system", "agent", nil))
	r.set("confName", "00-earlier.conflist")
	r.startReady()
	r.stop()
	r.set("confName", "00-weft.conflist")
	r.set("enabled", false)
	r.startReady("POD_NAMESPACE=kube-system", "POD_NAME=agent")
	r.await("a report that names the file", func() bool {
		report := r.lastReport("agent")
		return report != nil && report.CNIDisabled && strings.Contains(strings.Join(report.Problems, ";"), "00-earlier.conflist still")
	})

	if err := os.Remove(filepath.Join(r.confDir(), "00-earlier.conflist")); err != nil {
		t.Fatal(err)
	}
	r.write(r.published(), `{"cniVersion":"1.0.0","name":"own","plugins":[{"type":"weft-cni","delegates":[{"cniVersion":"1.0.0","name":"pods","type":"pa"}]}]}`)
	if conf := r.node().Conf; conf.Fault != "" || !conf.Disabled {
		t.Errorf("beside a hand-written conflist, the agent reports %+v", conf)
	}
	if _, metrics := r.get("/metrics"); strings.Contains(metrics, "weft_conf_published 0") {
		t.Error("weft_conf_published is 0, which raises an alert")
	}
}
