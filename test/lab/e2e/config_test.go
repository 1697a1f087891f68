// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// configKey is the agent's file in its ConfigMap.
const configKey = "agent.yaml"

// chartConfig returns the agent.yaml that the chart renders with these flags of Helm.
func (r *rig) chartConfig(flags ...string) string {
	r.t.Helper()
	out, err := r.cp.Helm(r.ctx(), append([]string{"template", "weft", "$CHART", "--show-only=templates/agent.yaml"}, flags...)...)
	succeeds(r.t, err)
	for document := range strings.SplitSeq(out, "\n---\n") {
		var object corev1.ConfigMap
		succeeds(r.t, yaml.Unmarshal([]byte(document), &object))
		if object.Kind == "ConfigMap" {
			return object.Data[configKey]
		}
	}
	r.t.Fatalf("the chart renders no ConfigMap with %q", flags)
	return ""
}

// chartConfigPatch returns chartConfig as the patches of a kustomization.
func (r *rig) chartConfigPatch(flags ...string) string {
	r.t.Helper()
	return fmt.Sprintf(`patches:
  - target: {kind: ConfigMap, name: weft-agent}
    patch: |
      - {op: replace, path: /data/agent.yaml, value: %q}
`, r.chartConfig(flags...))
}

// configure restarts the agent with what the chart renders if its value agent.config is text. Cleanup
// restores the original.
func (r *rig) configure(text string) {
	r.t.Helper()
	value, err := yaml.YAMLToJSON([]byte(text))
	succeeds(r.t, err)
	before := r.setConfig(r.chartConfig("--set-json=agent.config=" + string(value)))
	if !r.configured {
		r.configured = true
		r.t.Cleanup(func() {
			r.setConfig(before)
			r.replaceAgent()
		})
	}
	r.replaceAgent()
}

// setConfig updates the ConfigMap and returns the previous config.
func (r *rig) setConfig(text string) (before string) {
	r.t.Helper()
	maps := r.kube.CoreV1().ConfigMaps(agentNamespace)
	m, err := maps.Get(r.ctx(), agentName, metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	before = m.Data[configKey]
	m.Data[configKey] = text
	if _, err := maps.Update(r.ctx(), m, metav1.UpdateOptions{}); err != nil {
		r.t.Fatal(err)
	}
	return before
}

// wrongConfig has an error on every line except the section headers.
const wrongConfig = `nodeName: Node_1
stateDir: state
socketDir: 7
metricsAddress: everywhere
pprof: perhaps
log:
  level: loud
  format: xml
cni:
  confDir: etc
  confName: a/b.conflist
  binDir: [bin]
  statusTimeout: 5h
  kubeletDir: ""
  delegateLimit: many
  kubeconfig: /etc/admin.conf
  confdir: /etc/cni/net.d
networkDriver:
  enabled: maybe
vmi:
  policy: best
colour: blue
`

// wrongKeys returns the line and key of each error in wrongConfig.
func wrongKeys() []string {
	return []string{
		":1: nodeName: ", ":2: stateDir: ", ":3: socketDir: ", ":4: metricsAddress: ", ":5: pprof: ", ":7: log.level: ", ":8: log.format: ",
		":10: cni.confDir: ", ":11: cni.confName: ", ":12: cni.binDir: ", ":13: cni.statusTimeout: ", ":14: cni.kubeletDir: ",
		":15: cni.delegateLimit: ", ":16: cni.kubeconfig: ", ":17: cni.confdir: ", ":19: networkDriver.enabled: ", ":21: vmi.policy: ", ":22: colour: ",
	}
}

// Every agent command rejects an invalid config with exit code 2, reports each error with its line and
// key, and changes nothing on the node.
func TestWrongConfiguration(t *testing.T) {
	r := newRig(t)
	weft := r.mountImage()
	if _, err := r.node.Exec(t.Context(), "sh", "-c", "cat > /tmp/wrong.yaml <<'END'\n"+wrongConfig+"END"); err != nil {
		t.Fatal(err)
	}
	before := r.fileSnapshot()
	for _, command := range []string{"", "install", "uninstall", "check-config"} {
		args := strings.Fields(weft + "/weft-agent " + command + " --config /tmp/wrong.yaml")
		cmd := r.node.Command(t.Context(), args...)
		var out strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := r.node.StartCommand(cmd); err != nil {
			t.Fatal(err)
		}
		status, ok := errors.AsType[*exec.ExitError](cmd.Wait())
		if !ok || status.ExitCode() != 2 {
			t.Errorf("weft-agent %s: %v, not exit code 2", command, status)
		}
		checkConfigErrors(t, "weft-agent "+command, out.String())
	}
	if diff := cmp.Diff(before, r.fileSnapshot()); diff != "" {
		t.Errorf("files changed (-before +after):\n%s", diff)
	}
}

func checkConfigErrors(t *testing.T, who, text string) {
	t.Helper()
	for _, key := range wrongKeys() {
		if strings.Count(text, key) != 1 {
			t.Errorf("%s reports %q %d times, want once", who, key, strings.Count(text, key))
		}
	}
	if lines := strings.Count(text, ".yaml:"); lines != len(wrongKeys()) {
		t.Errorf("%s reports %d errors, want %d:\n%s", who, lines, len(wrongKeys()), text)
	}
}

// fileSnapshot describes every file that the agent could change. It ignores empty records, which are
// locks taken when the runtime repeats DEL for old sandboxes.
func (r *rig) fileSnapshot() (files []string) {
	r.t.Helper()
	out, err := r.node.Exec(r.t.Context(), "sh", "-c",
		`find /etc/cni /opt/cni /run/weft /var/lib/weft /var/lib/cni state etc -printf '%p %i %m %U %s %T@ %l\n' 2>/dev/null | sort`)
	if err != nil && out == "" {
		r.t.Fatal(err)
	}
	const records = "/var/lib/weft/attachments"
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if f[0] == records || strings.HasPrefix(f[0], records+"/") && f[4] == "0" {
			continue
		}
		files = append(files, strings.TrimSpace(line))
	}
	return files
}

// An invalid ConfigMap fails the init container, which logs every error. The conflist stays and plain
// pods start. Other pods start once the config is fixed.
func TestWrongConfigMap(t *testing.T) {
	r := newRig(t)
	published := r.file("/etc/cni/net.d/00-weft.conflist")
	before := r.setConfig(wrongConfig)
	restored := false
	restore := func() {
		if !restored {
			restored = true
			r.setConfig(before)
			r.replaceAgent()
		}
	}
	t.Cleanup(restore)

	r.deleteAgent()
	r.wait("the init container to fail", func() error {
		pod, err := r.agentPod()
		if err != nil {
			return err
		}
		for _, s := range pod.Status.InitContainerStatuses {
			for _, ended := range []*corev1.ContainerStateTerminated{s.State.Terminated, s.LastTerminationState.Terminated} {
				if ended != nil && ended.ExitCode == 2 {
					return nil
				}
			}
		}
		text, err := json.Marshal(pod.Status.InitContainerStatuses)
		return fmt.Errorf("%s, %w", text, err)
	})
	checkConfigErrors(t, "the init container", r.initLog())
	if now := r.file("/etc/cni/net.d/00-weft.conflist"); now != published {
		t.Errorf("the conflist changed to %s", now)
	}

	r.create("plain", "")
	r.running("plain")
	r.step("a plain pod runs without an agent")

	r.nad("bridge", bridgeConfig)
	r.create("waits", "bridge")
	r.kubeletEvent("waits", "this pod requires weft-agent")

	restore()
	r.running("waits")
	r.remove("plain", "waits")
}

// initLog returns the log of a finished run of the agent's init container. The container is
// crash-looping, so the current run may not have logged anything yet.
func (r *rig) initLog() (log string) {
	r.t.Helper()
	r.wait("the log of an init container that ended", func() error {
		pod, err := r.agentPod()
		if err != nil {
			return err
		}
		for _, s := range pod.Status.InitContainerStatuses {
			args := []string{"--namespace=" + agentNamespace, "logs", pod.Name, "--container=" + s.Name}
			if s.State.Terminated == nil {
				args = append(args, "--previous")
			}
			if log, err = r.cp.Kubectl(r.t.Context(), "", args...); err != nil {
				return err
			}
			// The kubelet may have restarted it between the two requests.
			again, err := r.agentPod()
			if err != nil {
				return err
			}
			for _, now := range again.Status.InitContainerStatuses {
				if now.RestartCount != s.RestartCount || now.ContainerID != s.ContainerID {
					return errors.New("the container restarted")
				}
			}
			// The kubelet returns this text for a container that has been removed.
			if log != "" && !strings.HasPrefix(log, "unable to retrieve container logs") {
				return nil
			}
		}
		return fmt.Errorf("got %q", log)
	})

	return log
}

// file reads a file on the node.
func (r *rig) file(path string) string {
	r.t.Helper()
	out, err := r.node.Exec(r.t.Context(), "cat", path)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// mountImage mounts Weft's image on the node and returns the mount point.
func (r *rig) mountImage() string {
	r.t.Helper()
	const where = "/mnt"
	if _, err := r.node.Exec(r.t.Context(), "ctr", "--namespace=k8s.io", "images", "mount", "localhost/weft/weft:dev", where); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		// With unmount --rm, the name would stay in use until containerd's next garbage collection.
		for _, command := range []string{"images unmount", "leases delete --sync"} {
			if _, err := r.node.Exec(r.ctx(), strings.Fields("ctr --namespace=k8s.io "+command+" "+where)...); err != nil {
				r.t.Error(err)
			}
		}
	})
	return where
}

// ctx returns a context that is still valid during cleanup.
func (r *rig) ctx() context.Context { return context.WithoutCancel(r.t.Context()) }
