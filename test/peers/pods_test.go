// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"fmt"
	"net/http"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

const networksAnnotation = "k8s.v1.cni.cncf.io/networks"

// state is what has happened to a pod. With the zero value, it runs.
type state string

const (
	initializing state = "initializing" // the kubelet has not reported its sandbox
	target       state = "target"       // likewise, for the target of a VM's migration
	recreated    state = "recreated"    // likewise, for its second sandbox
	idle         state = "idle"         // it has no sandbox any more, and no ADD follows
	lost         state = "lost"         // likewise, but an ADD fails for a missing master
	unplannable  state = "unplannable"  // likewise, but an ADD fails before it has a record
	terminating  state = "terminating"
	stopped      state = "stopped"   // terminating, after its DEL
	exited       state = "exited"    // it has succeeded, and its DEL is still to come
	completed    state = "completed" // likewise, after its DEL
	deleted      state = "deleted"
	forced       state = "forced"   // its object is gone, but it runs
	leaked       state = "leaked"   // it is gone without a DEL
	cut          state = "cut"      // its master was recreated, and it runs without the link
	unplugged    state = "detached" // hot-unplug has removed its link, and it runs on
	stripped     state = "stripped" // its owner keeps network-status removed
	forged       state = "forged"   // network-status lists a link that it does not have
	restored     state = "restored" // from a backup, with its old network-status; it has not started
	byMultus     state = "multus"   // Weft has no record of it
	host         state = "host"     // it is no pod, or a guest that chose its own address
)

type spec struct {
	node      string
	state     state
	nad       nadKind
	isAllowed bool
}

var (
	here   = spec{node: "here"}
	there  = spec{node: "there"}
	nobody = spec{}
)

func (s spec) is(state state) spec { return spec{s.node, state, s.nad, s.isAllowed} }
func (s spec) on(nad nadKind) spec { return spec{s.node, s.state, nad, s.isAllowed} }
func (s spec) allowed() spec       { return spec{s.node, s.state, s.nad, true} }

func (s spec) String() string {
	text := strings.TrimRight(fmt.Sprintf("%s:%s:%s", s.node, s.state, s.nad), ":")
	if s.isAllowed {
		text += "+"
	}
	return text
}

type pod struct {
	r       *row
	object  corev1.Pod
	netns   netns
	ips     [2]netip.Addr
	network string
	conf    conf
	sandbox int
}

func (p *pod) String() string { return p.object.Namespace + "/" + p.object.Name }

// newPod creates a pod with the given last byte of its addresses, and brings it into its state.
func (r *row) newPod(namespace, name, app string, last int, s spec) *pod {
	p := &pod{r: r, netns: newNetns(r.t), conf: r.confOf(s.nad)}
	p.ips[0] = netip.MustParseAddr(fmt.Sprintf("10.%d.0.%d", r.number, last))
	p.ips[1] = netip.MustParseAddr(fmt.Sprintf("fd00:%d::%d", r.number, last))

	nadNamespace := "x"
	if s.nad != "" {
		nadNamespace = "y"
	}
	r.putNAD(nadNamespace, r.name("net"), p.conf)
	p.network = nadNamespace + "/" + r.name("net")
	p.conf.RuntimeConfig.IPs = []string{p.ips[0].String() + "/24", p.ips[1].String() + "/64"}

	p.object.Kind = "Pod"
	p.object.ObjectMeta = metav1.ObjectMeta{Namespace: namespace, Name: r.name(name), Labels: map[string]string{"app": r.name(app)}}
	p.object.UID = types.UID("uid-" + p.object.Name)
	p.object.Spec.NodeName = s.node
	p.object.Annotations = map[string]string{
		networksAnnotation: fmt.Sprintf(`[{"namespace": %q, "name": %q, "ips": %s}]`, nadNamespace, r.name("net"), encode(r.t, p.conf.RuntimeConfig.IPs)),
	}

	if p.start(s.state) {
		p.change(s.state)
	}
	switch s.nad {
	case deletedCopy:
		r.api.Delete("network-attachment-definitions", nadNamespace, r.name("net"))
	case editedCopy:
		edited := r.confOf(s.nad)
		edited.Bridge = "elsewhere"
		r.putNAD(nadNamespace, r.name("net"), edited)
	default:
	}
	return p
}

// start reports whether the pod now runs with a record.
func (p *pod) start(s state) bool {
	switch s {
	case target:
		p.object.Labels["kubevirt.io/migrationJobUID"] = "m"
	case lost, unplannable:
		p.requestSecondNetwork(s)
	case forged:
		delete(p.object.Annotations, networksAnnotation)
	case host:
		p.attachDirectly()
		return false
	default:
	}
	p.report(corev1.PodPending, corev1.ConditionFalse)
	switch s {
	case restored:
		p.writeStatus()
	case byMultus:
		p.attachDirectly()
		p.writeStatus()
		p.report(corev1.PodRunning, corev1.ConditionTrue)
	case initializing, target:
		must(p.r.t, p.add())
	default:
		must(p.r.t, p.add())
		p.report(corev1.PodRunning, corev1.ConditionTrue)
		return true
	}
	return false
}

func (p *pod) change(s state) {
	r := p.r

	switch s {
	case idle:
		p.loseSandbox()
	case recreated:
		p.loseSandbox()
		must(r.t, p.add())
	case lost, unplannable:
		p.failToRestart()
	case terminating, stopped:
		p.object.DeletionTimestamp = new(metav1.Now())
		p.report(corev1.PodRunning, corev1.ConditionTrue)
		if s == stopped {
			p.loseSandbox()
		}
	case exited:
		p.report(corev1.PodSucceeded, corev1.ConditionTrue)
	case completed:
		p.loseSandbox()
		p.report(corev1.PodSucceeded, corev1.ConditionFalse)
	case deleted:
		p.loseSandbox()
		p.delete()
	case leaked:
		must(r.t, kernel.RemoveNetns(string(p.netns)))
		p.delete()
	case forced:
		p.delete()
	case cut:
		r.nodes[here.node].ip(r.t, "link delete %s", r.link())
		r.cable(r.t, r.link())
	case unplugged:
		p.unplug()
	case stripped:
		r.api.Inject(kubetest.Fault{Verb: "patch", Resource: "pods", Name: p.object.Name, Status: http.StatusServiceUnavailable})
		r.api.Annotate(p.object.Namespace, p.object.Name, plan.StatusAnnotation, "")
	case forged:
		p.writeStatus()
	default:
	}
}

func (p *pod) loseSandbox() {
	must(p.r.t, p.callWeft("DEL"))
	p.report(corev1.PodRunning, corev1.ConditionFalse)
}

// unplug does what an agent with hot-plug would. The agents of this test have it off, or they would repair the
// links that other rows cut.
func (p *pod) unplug() {
	t := p.r.t
	n := p.r.nodes[p.object.Spec.NodeName]
	delete(p.object.Annotations, networksAnnotation)
	p.report(corev1.PodRunning, corev1.ConditionTrue)

	records, err := record.Open(n.dir + "/state")
	must(t, err)
	defer records.Close()
	key := journal.Key(fmt.Sprintf("%s-%d-eth0", p.object.Name, p.sandbox))
	stored, err := records.Read(key)
	must(t, err)
	request := encode(t, apply.Request{Version: apply.Version, Task: apply.Plug, Conf: n.conf, Key: key, Begun: stored.Intents[0].Time})
	eventually.NoError(t, "net1 of "+p.String()+" to be detached", func() error { // the agent may still have the old annotation
		cmd := exec.Command(filepath.Join(p.r.weft, "weft-cni"), "apply")
		cmd.Dir = n.dir
		cmd.Stdin = strings.NewReader(request)
		must(t, n.run(cmd))
		return p.netns.run(exec.Command("sh", "-c", "! ip link show net1"))
	})
}

// requestSecondNetwork adds the network whose master failToRestart deletes.
func (p *pod) requestSecondNetwork(s state) {
	name := p.r.name("gone")
	p.r.cable(p.r.t, name)
	c := conf{CNIVersion: "1.0.0", Name: name, Type: "macvlan", Master: name}
	if s == unplannable {
		c.hostLink = name
	}
	p.r.putNAD(p.object.Namespace, name, c)
	p.object.Annotations[networksAnnotation] = strings.TrimSuffix(p.object.Annotations[networksAnnotation], "]") + `, {"name": "` + name + `"}]`
}

func (p *pod) failToRestart() {
	const withdrawDelay = 30 * time.Second // after which the status goes without a failed ADD too
	start := time.Now()
	p.loseSandbox()
	p.r.nodes[here.node].ip(p.r.t, "link delete %s", p.r.name("gone"))
	eventually.True(p.r.t, "network-status to be withdrawn", func() bool {
		if p.add() == nil {
			p.r.t.Fatal("the ADD succeeded, want it to fail")
		}
		return !strings.Contains(p.status(), p.network)
	})
	if time.Since(start) >= withdrawDelay {
		p.r.t.Error("network-status stayed until the delay had passed, want a failed ADD to withdraw it")
	}
}

func (p *pod) status() string {
	return p.r.api.Annotation(p.object.Namespace, p.object.Name, plan.StatusAnnotation)
}

// report writes the pod with the status that a kubelet would give it.
func (p *pod) report(phase corev1.PodPhase, sandbox corev1.ConditionStatus) {
	o := p.object.DeepCopy()
	o.Status = corev1.PodStatus{Phase: phase, Conditions: []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: sandbox}}}
	if phase != corev1.PodPending {
		o.Status.PodIP = podIP
		o.Annotations[plan.StatusAnnotation] = p.status()
	}
	p.r.api.Apply(encode(p.r.t, o))
}

func (p *pod) writeStatus() {
	p.r.api.Annotate(p.object.Namespace, p.object.Name, plan.StatusAnnotation, fmt.Sprintf(
		`[{"name": "pods", "interface": "eth0", "ips": [%q], "default": true}, {"name": %q, "interface": "net1", "ips": %s}]`,
		podIP, p.network, encode(p.r.t, p.ips)))
}

func (p *pod) delete() { p.r.api.Delete("pods", p.object.Namespace, p.object.Name) }

func (p *pod) add() error {
	p.sandbox++
	return p.callWeft("ADD")
}

func (p *pod) callWeft(verb string) error {
	conf := fmt.Appendf(nil, `{"runtimeConfig": {"io.kubernetes.cri.pod-annotations": %s}, %s`,
		encode(p.r.t, p.object.Annotations), p.r.nodes[p.object.Spec.NodeName].conf[1:])
	return p.call(filepath.Join(p.r.weft, "weft-cni"), verb, "eth0", conf)
}

func (p *pod) attachDirectly() {
	must(p.r.t, p.call(filepath.Join(p.r.plugins, p.conf.Type), "ADD", "net1", []byte(encode(p.r.t, p.conf))))
}

func (p *pod) call(plugin, verb, ifName string, conf []byte) error {
	o := &p.object
	n := p.r.nodes[o.Spec.NodeName]
	cmd := exec.Command(plugin)
	cmd.Dir = n.dir
	cmd.Stdin = bytes.NewReader(conf)
	cmd.Env = []string{
		"CNI_COMMAND=" + verb, "CNI_IFNAME=" + ifName, "CNI_NETNS=" + string(p.netns), "CNI_PATH=" + p.r.plugins,
		fmt.Sprintf("CNI_CONTAINERID=%s-%d", o.Name, p.sandbox),
		fmt.Sprintf("CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=%s;K8S_POD_NAME=%s;K8S_POD_UID=%s", o.Namespace, o.Name, o.UID),
	}
	return n.run(cmd)
}
