// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
)

// runtimeVariable holds a JSON runtimeCall. If it is set, the test binary makes that call through
// libcni and exits.
const runtimeVariable = "WEFT_LAB_RUNTIME"

// runtimeCall describes a CNI call made on behalf of the container runtime.
type runtimeCall struct {
	Verb        string // LIST, ADD, CHECK, STATUS or GC
	ContainerID string
	NetNS       string
	Pod         [3]string // for ADD: namespace, name, UID
	Valid       []string  // container IDs, for GC
	Strict      bool      // set strict in the config
}

// callRuntime makes the call with the node's first conflist and containerd's result cache.
func callRuntime(call string) error {
	const confDir, ifName = "/etc/cni/net.d", "eth0"
	var c runtimeCall
	if err := json.Unmarshal([]byte(call), &c); err != nil {
		return err
	}

	files, err := libcni.ConfFiles(confDir, []string{".conflist"})
	if err != nil {
		return err
	}
	if slices.Sort(files); len(files) == 0 {
		return fmt.Errorf("no configuration in %s", confDir)
	}
	list, err := libcni.ConfListFromFile(files[0])
	if err != nil {
		return err
	}
	if c.Strict {
		if list.Plugins[0], err = libcni.InjectConf(list.Plugins[0], map[string]any{"strict": true}); err != nil {
			return err
		}
	}

	ctx := context.Background()
	cni := libcni.NewCNIConfig([]string{"/opt/cni/bin"}, nil)
	switch c.Verb {
	case "LIST":
		all, err := cni.GetCachedAttachments("")
		if err != nil {
			return err
		}
		return json.NewEncoder(os.Stdout).Encode(all)
	case "ADD":
		result, err := cni.AddNetworkList(ctx, list, &libcni.RuntimeConf{
			ContainerID: c.ContainerID,
			NetNS:       c.NetNS,
			IfName:      ifName,
			Args: [][2]string{
				{"IgnoreUnknown", "1"},
				{"K8S_POD_NAMESPACE", c.Pod[0]},
				{"K8S_POD_NAME", c.Pod[1]},
				{"K8S_POD_UID", c.Pod[2]},
				{"K8S_POD_INFRA_CONTAINER_ID", c.ContainerID},
			},
		})
		if err != nil {
			return err
		}
		return result.PrintTo(os.Stdout)
	case "CHECK":
		all, err := cni.GetCachedAttachments(c.ContainerID)
		if err != nil {
			return err
		}
		// The cache also holds containerd's loopback attachment.
		i := slices.IndexFunc(all, func(a *libcni.NetworkAttachment) bool { return a.Network == list.Name })
		if i < 0 {
			return fmt.Errorf("container %s is not attached", c.ContainerID)
		}
		a := all[i]
		return cni.CheckNetworkList(ctx, list, &libcni.RuntimeConf{
			ContainerID:    a.ContainerID,
			NetNS:          a.NetNS,
			IfName:         a.IfName,
			Args:           a.CniArgs,
			CapabilityArgs: a.CapabilityArgs,
		})
	case "STATUS":
		return cni.GetStatusNetworkList(ctx, list)
	case "GC":
		valid := []types.GCAttachment{}
		for _, id := range c.Valid {
			valid = append(valid, types.GCAttachment{ContainerID: id, IfName: ifName})
		}
		return cni.GCNetworkList(ctx, list, &libcni.GCArgs{ValidAttachments: valid})
	}
	return fmt.Errorf("unknown verb %q", c.Verb)
}

// runtime makes a CNI call on the node.
func (r *rig) runtime(c runtimeCall) (string, error) {
	r.t.Helper()
	text, err := json.Marshal(c)
	if err != nil {
		r.t.Fatal(err)
	}
	// /proc/self/exe works even if the test binary is not visible in the node's root.
	cmd := exec.CommandContext(r.ctx(), "/proc/self/exe")
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", runtimeVariable + "=" + string(text)}
	cmd.Dir = "/"
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := r.node.StartCommand(cmd); err != nil {
		r.t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", c.Verb, err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// containers maps pod names to sandbox IDs from containerd's result cache.
func (r *rig) containers() map[string]string {
	r.t.Helper()
	out, err := r.runtime(runtimeCall{Verb: "LIST"})
	if err != nil {
		r.t.Fatal(err)
	}
	var all []libcni.NetworkAttachment
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		r.t.Fatal(err)
	}
	byPod := map[string]string{}
	for _, a := range all {
		// An entry outlives its pod if the CNI configuration changed in between, as in an earlier test.
		if !slices.Contains(a.CniArgs, [2]string{"K8S_POD_NAMESPACE", r.ns}) {
			continue
		}
		for _, arg := range a.CniArgs {
			if arg[0] == "K8S_POD_NAME" {
				byPod[arg[1]] = a.ContainerID
			}
		}
	}
	return byPod
}

// A broken network fails CHECK only under strict.
// STATUS fails while the primary config is missing.
func TestCheckAndStatus(t *testing.T) {
	r := newRig(t)
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)
	r.create("one", "bridge, data")
	pod := r.running("one")
	check := runtimeCall{Verb: "CHECK", Strict: true, ContainerID: r.containers()["one"]}
	if _, err := r.runtime(check); err != nil {
		t.Fatal("CHECK of a healthy pod: ", err)
	}
	address := r.address(pod, "net1", "10.55.0.")
	r.inNetwork(pod, "ip", "address", "flush", "dev", "net1")
	if _, err := r.runtime(check); err == nil || !containsAll(err.Error(), []string{r.ns + "/bridge", "net1", address}) {
		t.Errorf("an interface without its address: %v", err)
	}
	r.inNetwork(pod, "ip", "address", "add", address+"/24", "dev", "net1")
	if _, err := r.runtime(check); err != nil {
		t.Error("the address is back: ", err)
	}
	r.inNetwork(pod, "ip", "link", "delete", "net2")
	if _, err := r.runtime(check); err == nil || !containsAll(err.Error(), []string{r.ns + "/data", "net2"}) {
		t.Errorf("without an interface: %v", err)
	}
	check.Strict = false
	if _, err := r.runtime(check); err != nil {
		t.Error("without a secondary interface, not strict: ", err)
	}
	r.inNetwork(pod, "ip", "address", "flush", "dev", "eth0")
	if _, err := r.runtime(check); err != nil {
		t.Error("without the primary address, not strict: ", err)
	}
	check.Strict = true
	if _, err := r.runtime(check); err == nil || !strings.Contains(err.Error(), "eth0") {
		t.Errorf("without the primary address: %v", err)
	}
	r.step("CHECK detects the changes")

	if _, err := r.runtime(runtimeCall{Verb: "STATUS"}); err != nil {
		t.Error("STATUS of a healthy node: ", err)
	}
	if _, err := r.node.Exec(t.Context(), "mv", lab.PrimaryConf, "/tmp/primary"); err != nil {
		t.Fatal(err)
	}
	_, errAway := r.runtime(runtimeCall{Verb: "STATUS"})
	if _, err := r.node.Exec(t.Context(), "mv", "/tmp/primary", lab.PrimaryConf); err != nil {
		t.Fatal(err)
	}
	if errAway == nil || !strings.Contains(errAway.Error(), lab.PrimaryConf) {
		t.Errorf("without the primary configuration: %v", errAway)
	}
	if _, err := r.runtime(runtimeCall{Verb: "STATUS"}); err != nil {
		t.Error("the primary configuration is back: ", err)
	}
	r.step("STATUS detects a missing primary config")
	r.remove("one")
}

// GC removes the attachments that the runtime does not list and keeps the others.
func TestGC(t *testing.T) {
	r := newRig(t)
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)
	r.create("one", "bridge, data")
	pod := r.running("one")
	links := r.links(pod)
	leases := r.leases()
	id := r.containers()["one"]

	// Create a sandbox that the runtime has forgotten and whose namespace is gone.
	const forgotten = "e2e-forgotten"
	for _, args := range [][]string{
		{"ip", "netns", "add", forgotten},
		{"rm", "/var/lib/cni/results/lab-" + forgotten + "-eth0"},
		{"ip", "netns", "delete", forgotten},
	} {
		if args[0] == "rm" {
			add := runtimeCall{Verb: "ADD", ContainerID: forgotten, NetNS: "/var/run/netns/" + forgotten, Pod: [3]string{r.ns, "one", string(pod.UID)}}
			if _, err := r.runtime(add); err != nil {
				t.Fatal(err)
			}
			if len(r.leases()) != 2*len(leases) {
				t.Fatalf("the second ADD did not double the leases: %q", r.leases())
			}
		}
		if _, err := r.node.Exec(t.Context(), args...); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.runtime(runtimeCall{Verb: "GC", Valid: []string{id, forgotten}}); err != nil || len(r.leases()) != 2*len(leases) {
		t.Errorf("GC with all sandboxes listed: %v; leases %q", err, r.leases())
	}
	if _, err := r.runtime(runtimeCall{Verb: "GC", Valid: []string{id}}); err != nil {
		t.Error(err)
	}
	sorted := cmpopts.SortSlices(strings.Compare)
	if d := cmp.Diff(leases, r.leases(), sorted); d != "" {
		t.Errorf("leases after GC (-before +after):\n%s", d)
	}
	if left := r.glob("/var/lib/weft/attachments/" + forgotten + "*"); left != "" {
		t.Errorf("records are left: %s", left)
	}
	if d := cmp.Diff(links, r.links(pod)); d != "" {
		t.Errorf("links of the listed pod (-before +after):\n%s", d)
	}
	if _, err := r.runtime(runtimeCall{Verb: "CHECK", Strict: true, ContainerID: id}); err != nil {
		t.Error("CHECK of the listed pod: ", err)
	}
	r.remove("one")
}

// glob lists the matching files on the node.
func (r *rig) glob(pattern string) string {
	r.t.Helper()
	out, err := r.node.Exec(r.ctx(), "sh", "-c", "ls -d "+pattern+" 2>/dev/null || true")
	if err != nil {
		r.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// On a node, the output of weft get, explain and doctor matches the actual state.
func TestCommandLine(t *testing.T) {
	r := newRig(t)
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)
	r.create("one", "bridge, data")
	pod := r.running("one")
	r.settled()
	weft := filepath.Join(r.mountImage(), "weft")

	r.checkGet(weft, pod)
	r.step("weft get is right")
	r.checkExplain(weft)
	r.step("weft explain is right")
	r.checkDoctor(weft)
	r.step("weft doctor is right")
	r.remove("one")
}

// weft runs weft on the node and decodes its JSON; it returns its exit code.
func (r *rig) weft(into any, args ...string) int {
	r.t.Helper()
	cmd := r.node.Command(r.ctx(), append(args, "--output=json")...)
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := r.node.StartCommand(cmd); err != nil {
		r.t.Fatal(err)
	}
	err := cmd.Wait()
	if errJSON := json.Unmarshal([]byte(out.String()), into); errJSON != nil {
		r.t.Fatalf("run %s: %v, %v: %s%s", strings.Join(args, " "), err, errJSON, out.String(), errs.String())
	}
	return cmd.ProcessState.ExitCode()
}

func (r *rig) checkGet(weft string, pod *corev1.Pod) {
	r.t.Helper()
	var pods struct {
		Pods []struct {
			Name, UID string
			Sandboxes []struct {
				ContainerID string
				Finished    bool
				Attachments []struct {
					Network, Interface, MAC, Phase string
					Addresses                      []string
				}
			}
			NetworkStatus struct{ State string }
		}
	}
	code := r.weft(&pods, weft, "get", "pods", "--namespace="+r.ns)
	require.Zero(r.t, code, "weft get pods")
	require.Len(r.t, pods.Pods, 1, "weft get pods")
	require.Len(r.t, pods.Pods[0].Sandboxes, 1, "weft get pods")
	got := pods.Pods[0]
	assert.Equal(r.t, pod.Name, got.Name)
	assert.Equal(r.t, string(pod.UID), got.UID)
	assert.Equal(r.t, "written", got.NetworkStatus.State)
	assert.True(r.t, got.Sandboxes[0].Finished, "got.Sandboxes[0].Finished")
	assert.Equal(r.t, r.containers()[pod.Name], got.Sandboxes[0].ContainerID)

	links := r.links(pod)
	assert.Len(r.t, got.Sandboxes[0].Attachments, len(links))
	for _, a := range got.Sandboxes[0].Attachments {
		l := links[a.Interface]
		assert.Empty(r.t, cmp.Diff(l.global(), a.Addresses), "weft get pods: %+v", a)
		assert.Equal(r.t, l.MAC, a.MAC, "weft get pods: %+v", a)
		assert.Equal(r.t, "done", a.Phase, "weft get pods: %+v", a)
	}

	var node struct {
		State struct {
			Name  string
			Ready bool
			Conf  struct {
				Path, Primary string
				Published     bool
			}
			Counts struct{ Records, HalfDone, Dead, Quarantined, PendingStatus int }
		}
	}
	code = r.weft(&node, weft, "get", "node")
	s := node.State
	assert.Zero(r.t, code)
	assert.Equal(r.t, r.node.Name, s.Name)
	assert.True(r.t, s.Ready, "s.Ready")
	assert.True(r.t, s.Conf.Published, "s.Conf.Published")
	assert.Equal(r.t, lab.PrimaryConf, s.Conf.Primary)
	assert.Equal(r.t, struct{ Records, HalfDone, Dead, Quarantined, PendingStatus int }{Records: 1}, s.Counts)

	var networks struct {
		Networks []struct {
			Name, Problem string
			Pods          int
		}
	}
	r.weft(&networks, weft, "get", "networks", "--namespace="+r.ns)
	for _, n := range networks.Networks {
		assert.Equal(r.t, 1, n.Pods, "weft get networks: %+v", n)
		assert.Empty(r.t, n.Problem, "weft get networks: %+v", n)
	}
	assert.Len(r.t, networks.Networks, 2, "weft get networks")
}

func (r *rig) checkExplain(weft string) {
	r.t.Helper()
	type plan struct {
		Pods []struct {
			OK          bool
			Attachments []struct{ Interface, Network string }
			Faults      []struct{ Text, Field, Object string }
		}
	}
	var healthy, broken plan
	code := r.weft(&healthy, weft, "explain", "pod", r.ns+"/one")
	assert.Zero(r.t, code)
	require.Len(r.t, healthy.Pods, 1)
	assert.True(r.t, healthy.Pods[0].OK, "healthy.Pods[0].OK")
	require.Len(r.t, healthy.Pods[0].Attachments, 3)
	assert.Equal(r.t, r.ns+"/bridge", healthy.Pods[0].Attachments[1].Network)
	assert.Equal(r.t, "net2", healthy.Pods[0].Attachments[2].Interface)
	r.create("waits", "bridge, absent")
	r.event("waits", r.ns+"/absent") // the agent has now seen the pod
	code = r.weft(&broken, weft, "explain", "pod", r.ns+"/waits")
	assert.Equal(r.t, 1, code)
	require.Len(r.t, broken.Pods, 1)
	assert.False(r.t, broken.Pods[0].OK, "broken.Pods[0].OK")
	assert.NotEmpty(r.t, broken.Pods[0].Faults)
	assert.Contains(r.t, fmt.Sprint(broken.Pods[0].Faults), r.ns+"/absent")
	r.remove("waits")
}

// checkDoctor runs weft doctor on the healthy node and again with a plugin removed.
func (r *rig) checkDoctor(weft string) {
	r.t.Helper()
	type checks struct {
		Checks []struct{ Check, Result, Text, Do string }
	}
	var healthy, broken checks

	code := r.weft(&healthy, weft, "doctor")
	for _, c := range healthy.Checks {
		assert.NotEqual(r.t, "fault", c.Result, "weft doctor on a healthy node: %+v", c)
		assert.NotEqual(r.t, "warn", c.Result, "weft doctor on a healthy node: %+v", c)
	}
	assert.Zero(r.t, code, "weft doctor on a healthy node")
	assert.GreaterOrEqual(r.t, len(healthy.Checks), 10, "weft doctor on a healthy node")

	for _, args := range [][]string{{"mv", "/opt/cni/bin/macvlan", "/tmp/"}, nil, {"mv", "/tmp/macvlan", "/opt/cni/bin/"}} {
		if args == nil {
			code = r.weft(&broken, weft, "doctor")
			continue
		}
		_, err := r.node.Exec(r.ctx(), args...)
		require.NoError(r.t, err)
	}
	var faults []string
	for _, c := range broken.Checks {
		if c.Result == "fault" {
			faults = append(faults, c.Check+": "+c.Text)
		}
	}
	assert.Equal(r.t, 1, code)
	require.Len(r.t, faults, 1)
	assert.Regexp(r.t, "^plugins: ", faults[0])
	assert.Contains(r.t, faults[0], "macvlan")
}
