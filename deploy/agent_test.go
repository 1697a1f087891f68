// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package deploy

import (
	"net"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/weftnet/weft/internal/agent/config"
)

// containers returns the init containers and the containers.
func containers(agent *appsv1.DaemonSet) []corev1.Container {
	return slices.Concat(agent.Spec.Template.Spec.InitContainers, agent.Spec.Template.Spec.Containers)
}

func container(t *testing.T, agent *appsv1.DaemonSet, name string) corev1.Container {
	t.Helper()
	all := containers(agent)
	i := slices.IndexFunc(all, func(c corev1.Container) bool { return c.Name == name })
	if i < 0 {
		t.Fatalf("container %s is missing", name)
	}
	return all[i]
}

func parse(t *testing.T, text string) config.Config {
	t.Helper()
	c, err := config.Parse("agent.yaml", []byte(text), config.Overrides{FallbackNodeName: "node"})
	if err != nil {
		t.Fatalf("%v\nin\n%s", err, text)
	}
	return c
}

// config.yaml yields the defaults with or without its keys uncommented.
func TestConfig(t *testing.T) {
	shipped := load(t).configs[0].Data["agent.yaml"]
	written := regexp.MustCompile(`(?m)^#((?:  )*[a-zA-Z]+:)`).ReplaceAllString(shipped, "$1")
	want := config.Defaults()
	want.NodeName = "node"
	for name, text := range map[string]string{"as shipped": shipped, "uncommented": written} {
		if d := cmp.Diff(want, parse(t, text), cmpopts.IgnoreUnexported(config.Config{})); d != "" {
			t.Errorf("%s (-defaults +file):\n%s", name, d)
		}
	}
}

// TestChartAgentConfig compares the reference with the chart's schema in turn.
func TestReferenceHasEveryKey(t *testing.T) {
	names := config.ConfKeys()
	for _, k := range config.Keys() {
		names = append(names, k.Name)
	}
	reference := string(read(t, "../docs/reference/configuration.md"))
	for _, name := range names {
		if !strings.Contains(reference, "\n| `"+name+"` |") {
			t.Errorf("the reference lacks the key %s: run make generate", name)
		}
	}
}

// Each configured directory is mounted at its host path, and is writable only if necessary.
func TestDirectories(t *testing.T) {
	m := load(t)
	agent := m.agents[0]
	c := config.Defaults()

	hosts := map[string]*corev1.HostPathVolumeSource{}
	for _, v := range agent.Spec.Template.Spec.Volumes {
		if v.HostPath != nil {
			hosts[v.Name] = v.HostPath
		}
	}
	mounts := func(name string) map[string]string {
		out := map[string]string{}
		for _, v := range container(t, agent, name).VolumeMounts {
			host, ok := hosts[v.Name]
			if !ok {
				continue
			}
			if host.Path != v.MountPath {
				t.Errorf("%s is mounted at %s: the published configuration names paths of the node", host.Path, v.MountPath)
			}
			out[v.MountPath] = map[bool]string{true: "read", false: "write"}[v.ReadOnly]
		}
		return out
	}

	want := map[string]string{
		c.CNI.ConfDir: "write", c.SocketDir: "write", c.CNI.BinDir: "read",
		c.StateDir: "read", // records are written by weft-cni, on the node
		path.Join(c.CNI.KubeletDir, "device-plugins"): "read",
		path.Join(c.CNI.KubeletDir, "pod-resources"):  "read",
		"/var/run/k8s.cni.cncf.io":                    "read",
	}
	if d := cmp.Diff(want, mounts("agent")); d != "" {
		t.Errorf("mounts of the agent (-want +got):\n%s", d)
	}
	if d := cmp.Diff(map[string]string{c.CNI.BinDir: "write"}, mounts("install")); d != "" {
		t.Errorf("mounts of install (-want +got):\n%s", d)
	}

	for name, host := range hosts {
		// On Talos, the kubelet cannot see the plugin directory, so a type check fails.
		if wantType := host.Path != c.CNI.BinDir; (host.Type != nil) != wantType {
			t.Errorf("volume %s has hostPath type %v; want one: %t", name, host.Type, wantType)
		}
	}
}

// No container is privileged.
func TestSecurityContext(t *testing.T) {
	pod := load(t).agents[0].Spec.Template.Spec
	if pod.HostPID || pod.HostIPC || !pod.HostNetwork {
		t.Error("want hostNetwork without hostPID or hostIPC")
	}
	if s := pod.SecurityContext.SeccompProfile; s == nil || s.Type != corev1.SeccompProfileTypeRuntimeDefault {
		t.Error("the seccomp profile is not the runtime's")
	}
	want := &corev1.SecurityContext{
		Privileged:               new(false),
		AllowPrivilegeEscalation: new(false),
		ReadOnlyRootFilesystem:   new(true),
		Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}, Add: []corev1.Capability{"DAC_OVERRIDE"}},
	}
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		if d := cmp.Diff(want, c.SecurityContext); d != "" {
			t.Errorf("container %s (-want +got):\n%s", c.Name, d)
		}
		if len(c.Ports) > 0 {
			t.Errorf("container %s declares ports, but listens only on loopback", c.Name)
		}
	}
}

// Exactly one agent runs on every node.
func TestScheduling(t *testing.T) {
	agent := load(t).agents[0]
	pod := agent.Spec.Template.Spec
	if d := cmp.Diff([]corev1.Toleration{{Operator: corev1.TolerationOpExists}}, pod.Tolerations); d != "" {
		t.Errorf("tolerations (-want +got):\n%s", d)
	}
	if pod.PriorityClassName != "system-node-critical" {
		t.Errorf("priority class %q", pod.PriorityClassName)
	}
	u := agent.Spec.UpdateStrategy
	if u.Type != appsv1.RollingUpdateDaemonSetStrategyType || u.RollingUpdate.MaxUnavailable.IntValue() != 1 || u.RollingUpdate.MaxSurge.IntValue() != 0 {
		t.Errorf("update strategy %+v", u)
	}
	for key, value := range agent.Spec.Selector.MatchLabels {
		if agent.Spec.Template.Labels[key] != value {
			t.Errorf("the selector's %s=%s is not a pod label", key, value)
		}
	}
	for _, c := range containers(agent) {
		i := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == "NODE_NAME" })
		if i < 0 || c.Env[i].ValueFrom == nil || c.Env[i].ValueFrom.FieldRef.FieldPath != "spec.nodeName" {
			t.Errorf("container %s does not know the node's name", c.Name)
		}
	}
}

// The probes use the default metrics address.
func TestProbes(t *testing.T) {
	c := container(t, load(t).agents[0], "agent")
	for want, probe := range map[string]*corev1.Probe{"/healthz": c.LivenessProbe, "/readyz": c.ReadinessProbe} {
		if probe == nil || probe.HTTPGet == nil {
			t.Errorf("no probe for %s", want)
			continue
		}
		get := probe.HTTPGet
		if got := net.JoinHostPort(get.Host, get.Port.String()); got != config.Defaults().MetricsAddress || get.Path != want {
			t.Errorf("probe %s%s, want %s on %s", got, get.Path, want, config.Defaults().MetricsAddress)
		}
	}
}

// The memory request equals the limit, GOMEMLIMIT is below it, and CPU is not limited.
func TestResources(t *testing.T) {
	agent := load(t).agents[0]
	for _, c := range containers(agent) {
		if !c.Resources.Limits.Cpu().IsZero() || c.Resources.Requests.Cpu().IsZero() {
			t.Errorf("container %s: want a CPU request and no CPU limit", c.Name)
		}
		limit := c.Resources.Limits.Memory()
		if limit.IsZero() || limit.Cmp(*c.Resources.Requests.Memory()) != 0 {
			t.Errorf("container %s: memory limit %s differs from the request", c.Name, limit)
		}
	}
	c := container(t, agent, "agent")
	i := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == "GOMEMLIMIT" })
	if i < 0 {
		t.Fatal("GOMEMLIMIT is not set")
	}
	// Go and Kubernetes write units differently: MiB here, Mi there.
	soft, err := resource.ParseQuantity(strings.TrimSuffix(c.Env[i].Value, "B"))
	if err != nil || soft.Value() >= c.Resources.Limits.Memory().Value() || soft.Value() < 45<<20 {
		t.Errorf("GOMEMLIMIT=%s: %v", c.Env[i].Value, err)
	}
}

// The security page lists every host mount.
func TestMountsAreDocumented(t *testing.T) {
	agent := load(t).agents[0]
	mounted := map[string]string{}
	for _, c := range containers(agent) {
		for _, m := range c.VolumeMounts {
			if m.Name != "config" && mounted[m.MountPath] != "write" {
				mounted[m.MountPath] = map[bool]string{true: "read", false: "write"}[m.ReadOnly]
			}
		}
	}
	if d := cmp.Diff(mounted, documentedMounts(t, base)); d != "" {
		t.Errorf("directories (-mounted +the security page):\n%s", d)
	}
}

// documentedMounts returns the page's directories, each with "read" or "write".
func documentedMounts(t *testing.T, p part) map[string]string {
	t.Helper()
	documented := map[string]string{}
	row := regexp.MustCompile("(?m)^\\| `(/[^`]+)` \\| (?:read, )?(read|write)[^|]* \\| [^|]+ \\|$")
	for _, m := range row.FindAllStringSubmatch(page(t, p), -1) {
		documented[m[1]] = m[2]
	}
	return documented
}
