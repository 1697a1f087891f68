// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
)

// Each fault stops real packets, is named by a command, and ends with the remedy that the command prints.
func TestLANFaults(t *testing.T) {
	needs(t, twoNodes)
	r := &diagnosisRig{ipamRig: newIPAMRig(t)}
	r.helm("upgrade", "--reset-then-reuse-values", "--set=ipam.enabled=true,policy.enabled=true,dhcpDaemon.enabled=true")
	for _, set := range []string{agentName, "weft-dhcp"} {
		r.kubectl("--namespace="+agentNamespace, "rollout", "status", "daemonset/"+set, "--timeout="+r.timeout.String())
	}
	outside := newOutside(t)
	slots := make(chan struct{}, 4) // the cases mostly wait for timeouts
	var wg sync.WaitGroup
	for i, c := range slices.Concat(commonLANFaults, similarLANFaults, healthyLANs, gatewayBridgeFaults) {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			r.run(c.name, func(r *diagnosisRig) {
				r.timeout = limit // longer than an ADD
				trial := lanTrial{diagnosisRig: r, lanCase: c, outside: outside, number: i}
				trial.try()
			})
		})
	}
	wg.Wait()
	r.waitForNoLeases()
	r.run("refused-token", (*diagnosisRig).refusedToken)
}

// gatewayBridgeFaults make a node answer ARP for the router.
var gatewayBridgeFaults = []lanCase{{
	name:   "gateway-bridge",
	config: strings.Replace(lanWithRoute, onMaster, `"type":"bridge","bridge":"b$M","isGateway":true`, 1),
	before: lanChange{nodes: withUplink},
	from:   fromOutside,
	sends:  "busybox arping -D -w2 -I $M $N.1; " + pingFromFar,
	asks: []lanQuestion{
		ask(explainPod, 0, "has an uplink on n1", "remove isGateway", "ip address delete ADDRESS/LENGTH dev BRIDGE"),
		ask(checkNetwork, 0, "[gateway-bridge-with-uplink] weft: starting", "Warning:", "No gateway was reached").without("$N.1 answers"),
	},
	remedy: &lanChange{edit: []string{`,"isGateway":true`, ""}, nodes: "ip address delete $N.1/24 dev b$M"},
}}

// lanTrial runs one lanCase.
type lanTrial struct {
	*diagnosisRig
	lanCase
	outside netns
	number  int
	podIP   string
}

func (l *lanTrial) expand(text string) string {
	return strings.NewReplacer("$NAME", l.ns+"/"+l.name, "$M", fmt.Sprint("lan", l.number), "$N", fmt.Sprint("10.75.", l.number), "$A", l.podIP).Replace(text)
}

func (l *lanTrial) try() {
	l.addLAN(l.outside, l.expand("$M"), l.expand("$N.1"))
	defer l.change(lanChange{nodes: "ip link delete b$M || true; iptables -S FORWARD | sed -n '/ b$M /s/^-A/iptables -D/p' | sh"})
	defer l.kubectl("delete", "pods", "--ignore-not-found", l.name, l.name+"-peer")
	l.change(l.before)
	l.startPod(l.name, 0)
	if l.from == fromPeer {
		l.startPod(l.name+"-peer", 1)
	}
	if l.remedy != nil {
		if !l.stuck && l.connects() == nil {
			l.t.Error("packets arrive before the remedy")
		}
		for _, q := range l.asks {
			l.answer(q)
		}
		l.change(*l.remedy)
	}
	l.wait("packets to arrive", l.connects)
	for _, q := range l.asks {
		if q.lasts {
			continue
		}
		if l.remedy != nil {
			q = ask(q.command, 0)
		}
		l.answer(q.without("Problem:", "Warning:", "NO ROUTE", "Cause:"))
	}
}

func (l *lanTrial) startPod(name string, node int) {
	l.nad(l.name, l.expand(`{"cniVersion":"1.0.0","plugins":[{`+l.config+`}]}`))
	l.create(name, l.name, l.on(node), func(p *corev1.Pod) {
		p.Spec.Containers[0].Command = []string{"sh", "-c", "hostname >/tmp/index.html; exec httpd -f -h /tmp"}
		p.Spec.TerminationGracePeriodSeconds = new(int64(1)) // deletion then waits for CNI DEL
	})
}

func (l *lanTrial) change(c lanChange) {
	l.outside.run(l.t, l.expand(c.outside))
	for i, node := range l.cp.Nodes() {
		netns(node.PID()).run(l.t, fmt.Sprintf("I=%d; %s", i+1, l.expand(c.nodes)))
	}
	if c.policy != "" {
		const manifest = "apiVersion: k8s.cni.cncf.io/v1beta1\nkind: MultiNetworkPolicy\n" +
			"metadata: {name: %s, annotations: {k8s.v1.cni.cncf.io/policy-for: %[1]s}}\nspec: %s"
		lab.Apply(l.t, fmt.Sprintf(manifest, l.name, c.policy), "--namespace="+l.ns)
	}
	if c.dhcpServer {
		l.dnsmasqOn(l.expand("$M"))
	}
	if c.edit != nil {
		l.config = strings.NewReplacer(c.edit...).Replace(l.config)
		l.remove(l.name)
		l.startPod(l.name, 0)
	}
}

func (l *lanTrial) connects() error {
	l.podIP = l.ips(l.running(l.name))[0]
	var from netns
	switch l.from {
	case fromPeer:
		from = netns(l.pid(l.running(l.name + "-peer")))
	case fromOutside:
		from = l.outside
	case fromOwnNode:
		from = netns(l.cp.Nodes()[0].PID())
	case fromOtherNode:
		from = netns(l.cp.Nodes()[1].PID())
	}
	return from.try(l.t.Context(), l.expand(cmp.Or(l.sends, "timeout 4 busybox wget -Y off -qO- http://$A | grep -x "+l.name)))
}

// answer waits for the answer of a command that reads objects. check network must be right the first time.
func (l *lanTrial) answer(q lanQuestion) {
	command := l.expand(q.command)
	attempt := func() error {
		cmd := exec.CommandContext(l.t.Context(), l.cli, append(strings.Fields(command), "--kubeconfig="+l.cp.Kubeconfig)...)
		out, _ := cmd.CombinedOutput()
		printed := func(part string) bool {
			return strings.Contains(strings.Join(strings.Fields(string(out)), " "), l.expand(part))
		}
		missing := slices.DeleteFunc(slices.Clone(q.says), printed)
		if code := cmd.ProcessState.ExitCode(); code != q.code || len(missing) > 0 || slices.ContainsFunc(q.omits, printed) {
			return fmt.Errorf("weft %s exits with %d, want %d with %q and without %q:\n%s", command, code, q.code, missing, q.omits, out)
		}
		l.step("weft %s\n%s", command, out)
		return nil
	}
	if !strings.HasPrefix(q.command, checkNetwork) {
		l.wait("the answer", attempt)
	} else if err := attempt(); err != nil {
		l.t.Error(err)
	}
}

// refusedToken recreates the agents' ServiceAccount, which invalidates their tokens.
func (r *diagnosisRig) refusedToken() {
	r.timeout = limit
	r.nad("data", dataConfig)
	account := r.kubectl("--namespace="+agentNamespace, "get", "serviceaccount", agentName, "--output=yaml")
	if _, err := r.cp.Kubectl(r.t.Context(), account, "replace", "--force", "--filename=-"); err != nil {
		r.t.Fatal(err)
	}
	var pod string
	count := 0
	r.wait("a pod to fail", func() error { // the API server remembers a valid token for some seconds
		if pod == "" || r.get(pod).Status.Phase == corev1.PodRunning {
			count++
			pod = fmt.Sprint("token-", count)
			r.create(pod, "data")
		}
		if last := r.lastEvent(pod); !strings.Contains(last, "FailedCreatePodSandBox") {
			return fmt.Errorf("the last event is %s", last)
		}
		return nil
	})
	r.step("%s", r.says("", 1, "explain pod "+r.ns+"/"+pod, "Cause: TokenRefused", "delete the weft-agent pod"))
	r.says("", 0, "get nodes", "n1 no ", "refuses its token")
	r.says("", 1, "doctor --cluster", "refuses its token", "kubectl delete pod -n "+agentNamespace)
	r.kubectl("--namespace="+agentNamespace, "delete", "pods", "--selector=app.kubernetes.io/component=agent")
	r.running(pod)
	r.says("", 0, "get nodes", "n1 yes ", "n2 yes ")
	r.kubectl("delete", "pods", "--all")
}
