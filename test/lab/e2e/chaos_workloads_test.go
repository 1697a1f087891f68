// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
	"github.com/weftnet/weft/test/lab/image"
)

// The bridge network uses chaos0, which is on the data segment. The macvlan networks use chaos1, a veth
// to the bridge chaos2 on the first node, because the host's kernel may lack VLANs. On one segment, a pod
// could answer on one network for a broken other one.
const (
	createBridge    = "ip link add chaos0 type bridge; ip link set chaos0 up && ip link set data master chaos0"
	removeHostLinks = "ip link delete chaos0; ip link delete chaos1"
)

func (c *chaos) createMaster(n *lab.Node) {
	c.t.Helper()
	script := fmt.Sprintf("ip link add to-%[1]s type veth peer name chaos1 netns %[2]d && ip link set to-%[1]s master chaos2 up", n.Name, n.PID())
	// Only the host's PID namespace has both nodes.
	if out, err := exec.CommandContext(c.t.Context(), "nsenter", "--target", strconv.Itoa(c.node.PID()), "--net", "sh", "-c", script).CombinedOutput(); err != nil {
		c.t.Fatalf("run %s: %v: %s", script, err, out)
	}
	c.at(n).shell("ip link set chaos1 up")
}

// chaosNetwork is a NAD. Its ranges are small and most use order lowest, so that addresses are reused.
type chaosNetwork struct {
	audit.Network
	bridge  bool
	sbr     bool
	order   string
	first   int // the lowest host number in the ranges
	exclude []netip.Addr
	gateway netip.Addr
	fixed   netip.Addr // that its one pod requests
}

// allows reports whether a new pod may get an address. Later edits do not affect a method value.
func (n chaosNetwork) allows(a netip.Addr) bool {
	return slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }) &&
		int(a.As16()[15]) >= n.first && a != n.gateway && !slices.Contains(n.exclude, a)
}

func (n chaosNetwork) config() string {
	ipam := fmt.Sprintf(`"type":"host-local","subnet":"%s"`, n.Subnets[0])
	if n.Leased {
		var ranges []string
		for _, p := range n.Subnets {
			first := p.Addr().AsSlice()
			first[len(first)-1] = byte(n.first)
			start, _ := netip.AddrFromSlice(first)
			ranges = append(ranges, fmt.Sprintf(`{"range":"%s","range_start":"%s"}`, p, start))
		}
		ipam = fmt.Sprintf(`"type":"weft-ipam","order":%q,"sticky":%t,"network_name":%q,"ipRanges":[%s]`,
			n.order, n.Sticky, n.Space, strings.Join(ranges, ","))
		if len(n.exclude) > 0 {
			list, _ := json.Marshal(n.exclude)
			ipam += `,"exclude":` + string(list)
		}
		if n.gateway.IsValid() {
			ipam += fmt.Sprintf(`,"gateway":%q`, n.gateway)
		}
	}
	plugin := `"type":"macvlan","master":"chaos1"`
	if n.bridge {
		plugin = `"type":"bridge","bridge":"chaos0"`
	}
	if n.fixed.IsValid() {
		plugin += fmt.Sprintf(`,"args":{"cni":{"ips":[%q]}}`, n.fixed)
	}
	if n.sbr {
		return fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"plugins":[{%s,"ipam":{%s}},{"type":"sbr","table":100}]}`, n.Name, plugin, ipam)
	}
	return fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,%s,"ipam":{%s}}`, n.Name, plugin, ipam)
}

func subnets(all ...string) (parsed []netip.Prefix) {
	for _, s := range all {
		parsed = append(parsed, netip.MustParsePrefix(s))
	}
	return parsed
}

func (c *chaos) network(name string) *chaosNetwork {
	return c.networks[slices.IndexFunc(c.networks, func(n *chaosNetwork) bool { return n.Name == name })]
}

// nad applies a NAD that asks for placement. Only one network needs a label from the operator, so that the pods of the
// others can start on a new node before its agent.
func (c *chaos) nad(name, config string) {
	c.t.Helper()
	annotations := map[string]string{"k8s.v1.cni.cncf.io/nodeSelector": corev1.LabelOSStable + "=linux"}
	if name == "legacy" {
		annotations["weftnet.github.io/host-link"] = "chaos1"
	}

	text, _ := json.Marshal(annotations)
	manifest := fmt.Appendf(nil, `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: %s, annotations: %s}
spec: {config: %q}`, name, text, config)
	_, err := c.nads.Namespace(c.ns).Patch(c.t.Context(), name, types.ApplyPatchType, manifest, metav1.PatchOptions{FieldManager: "chaos"})
	c.must(err)
}

// workload is a Deployment or a StatefulSet.
type workload struct {
	kind, name string
	networks   string
	replicas   int
	revision   int
	node       string // for all its pods, or empty
	fixed      bool   // its one pod has a fixed address
}

func (c *chaos) createWorkloads() {
	c.networks = []*chaosNetwork{
		{Name: "storage", Subnets: subnets("10.70.0.0/26", "fd00:70::/122"), Leased: true, Sticky: true, order: "lowest"},
		{Name: "backend", Subnets: subnets("10.71.0.0/26", "fd00:71::/122"), Leased: true, Sticky: true, order: "lowest", bridge: true},
		{Name: "extra", Subnets: subnets("10.72.0.0/26"), Leased: true, order: "random", sbr: true},
		{Name: "legacy", Subnets: subnets("10.73.0.0/26"), order: "lowest"},
		{
			Name: "lan", Subnets: subnets("10.74.0.0/26"), Leased: true, order: "lowest",
			gateway: netip.MustParseAddr("10.74.0.1"), fixed: netip.MustParseAddr("10.74.0.2"),
		},
	}
	c.shell("ip address add 10.74.0.1/26 dev chaos2")
	for _, n := range c.networks {
		n.first = 2
		c.nad(n.Name, n.config())
	}
	c.workloads = []*workload{
		{kind: "Deployment", name: "web", networks: "storage,backend", replicas: 2},
		{kind: "StatefulSet", name: "db", networks: "storage,backend", replicas: 2},
		// host-local is correct only on one node.
		{kind: "Deployment", name: "batch", networks: "legacy", replicas: 2, node: c.node.Name},
		{kind: "Deployment", name: "dns", networks: "lan", replicas: 1, fixed: true},
	}
	for _, w := range c.workloads {
		c.applyWorkload(w)
	}
	c.publish()
}

// publish creates a Service for each network.
func (c *chaos) publish() {
	for _, n := range c.networks {
		n.Published = true
		c.applyObject("/api/v1", "Service", n.Name, fmt.Sprintf(`
  annotations: {k8s.v1.cni.cncf.io/service-network: %s, weftnet.github.io/selector: app}
spec: {clusterIP: None, ipFamilyPolicy: PreferDualStack}`, n.Name))
	}
}

// applyObject applies an object without the cost of starting kubectl. The YAML continues its metadata.
func (c *chaos) applyObject(api, kind, name, yaml string) {
	c.t.Helper()
	_, version, _ := strings.Cut(api[1:], "/")
	body := fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata:\n  name: %s%s", version, kind, name, yaml)
	c.must(c.kube.RESTClient().Patch(types.ApplyPatchType).AbsPath(api, "namespaces", c.ns, strings.ToLower(kind)+"s", name).
		Param("fieldManager", "chaos").Body([]byte(body)).Do(c.t.Context()).Error())
}

// podTemplate returns the template of a workload's spec. Its pods spread over the nodes.
func (w *workload) podTemplate(restartPolicy, script string) string {
	selector := map[string]string{}
	if w.node != "" {
		selector[corev1.LabelHostname] = w.node
	}
	nodeSelector, _ := json.Marshal(selector)
	return fmt.Sprintf(`
  template:
    metadata:
      labels: {app: %[1]s, revision: "%[2]d"}
      annotations: {k8s.v1.cni.cncf.io/networks: %[3]q}
    spec:
      nodeSelector: %[4]s
      restartPolicy: %[5]s
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: %[1]s}}}
      containers: [{name: main, image: %[6]s, command: [sh, -c, %[7]q]}]`,
		w.name, w.revision, w.networks, nodeSelector, restartPolicy, image.BusyboxName, script)
}

func (c *chaos) applyWorkload(w *workload) {
	c.t.Helper()
	strategy := "revisionHistoryLimit: 1\n  strategy: {rollingUpdate: {maxSurge: 50%, maxUnavailable: 50%}}"
	if w.fixed {
		strategy = "revisionHistoryLimit: 1\n  strategy: {type: Recreate}"
	}
	if w.kind == "StatefulSet" {
		strategy = "podManagementPolicy: Parallel"
	}
	c.applyObject("/apis/apps/v1", w.kind, w.name, fmt.Sprintf("\nspec:\n  replicas: %d\n  selector: {matchLabels: {app: %s}}\n  %s%s",
		w.replicas, w.name, strategy, w.podTemplate("Always", "trap exit TERM; sleep 1000000 & wait")))
}

// A Job's pod exits with noNetwork if it lacks its last interface.
const (
	jobPods   = 2
	noNetwork = 42
)

func (c *chaos) jobName() string { return fmt.Sprint("job-", c.jobs) }

// runJob replaces the previous Job, whose finished pods have stayed until now.
func (c *chaos) runJob() {
	c.deleteJobs()
	c.jobs++
	c.note("run %s", c.jobName())
	w := workload{name: c.jobName(), networks: "storage,backend"}
	c.applyObject("/apis/batch/v1", "Job", w.name, fmt.Sprintf("\nspec:\n  completions: %[1]d\n  parallelism: %[1]d%s",
		jobPods, w.podTemplate("Never", fmt.Sprint("ip link show net2 || exit ", noNetwork))))
}

func (c *chaos) deleteJobs() {
	background := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}
	c.must(c.kube.BatchV1().Jobs(c.ns).DeleteCollection(c.t.Context(), background, metav1.ListOptions{}))
}

func (c *chaos) deleteWorkloads() {
	c.steps = append(c.steps, "delete all workloads")
	c.kubectl("delete", "deployments,statefulsets,jobs", "--all")
	c.workloads = nil
	c.jobs = 0
	c.await("all leases and claims to be deleted", func([]audit.Sandbox) error {
		o, err := audit.ReadObjects(c.t.Context(), c.kube, c.ns)
		o.Leases = slices.DeleteFunc(o.Leases, audit.Lease.Reserved)
		if err == nil && len(o.Pods)+len(o.Leases)+len(o.Claims) > 0 {
			err = fmt.Errorf("%d pods, %d leases and %d claims are left", len(o.Pods), len(o.Leases), len(o.Claims))
		}
		return err
	})
	c.waitForNoLeases()
}

// settled returns nil if exactly the wanted pods run, and the last Job has finished.
func (c *chaos) settled() error {
	pods, err := c.kube.CoreV1().Pods(c.ns).List(c.t.Context(), metav1.ListOptions{})
	if err != nil {
		return err
	}

	missing := map[string]int{}
	for _, w := range c.workloads {
		missing[w.name+"/"+strconv.Itoa(w.revision)] = w.replicas
	}
	for _, pod := range pods.Items {
		switch phase := pod.Status.Phase; {
		case pod.Spec.NodeSelector[corev1.LabelOSStable] == "":
			c.t.Fatalf("pod %s was admitted without placement", pod.Name)
		case pod.DeletionTimestamp != nil:
			return fmt.Errorf("pod %s is terminating", pod.Name)
		case phase == corev1.PodPending:
			return fmt.Errorf("pod %s is pending", pod.Name)
		case phase == corev1.PodRunning:
			missing[pod.Labels["app"]+"/"+pod.Labels["revision"]]--
		case pod.Labels["app"] != c.disturbedJob && slices.ContainsFunc(pod.Status.ContainerStatuses, lackedNetwork):
			c.t.Fatalf("pod %s ran without its networks", pod.Name)
		}
	}
	for revision, n := range missing {
		if n != 0 {
			return fmt.Errorf("%s is %d pods short", revision, n)
		}
	}

	if c.jobs == 0 {
		return nil
	}
	job, err := c.kube.BatchV1().Jobs(c.ns).Get(c.t.Context(), c.jobName(), metav1.GetOptions{})
	if err == nil && job.Status.Succeeded < jobPods {
		err = fmt.Errorf("%s has not finished: %+v", job.Name, job.Status)
	}
	return err
}

func lackedNetwork(s corev1.ContainerStatus) bool {
	return s.State.Terminated != nil && s.State.Terminated.ExitCode == noNetwork
}

// anyPod picks a pod of a workload.
func (c *chaos) anyPod(w *workload) *corev1.Pod {
	pods, err := c.kube.CoreV1().Pods(c.ns).List(c.t.Context(), metav1.ListOptions{LabelSelector: "app=" + w.name, FieldSelector: "status.phase=Running"})
	c.must(err)
	if len(pods.Items) == 0 {
		c.t.Fatalf("%s has no running pod", w.name)
	}
	return &pods.Items[c.random.IntN(w.replicas)%len(pods.Items)]
}

// statefulSet returns the manifest of a StatefulSet with one pod. node may be empty.
func statefulSet(name, networks, node string) string {
	w := workload{name: name, networks: networks, node: node}
	return fmt.Sprintf("apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: %[1]s}\nspec:\n  selector: {matchLabels: {app: %[1]s}}%s",
		name, w.podTemplate("Always", "trap exit TERM; sleep 1000000 & wait"))
}
