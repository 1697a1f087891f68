// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/facts"
)

// CNI_ARGS keys that Kubernetes runtimes set.
const (
	argIgnore    = "IgnoreUnknown"
	argNamespace = "K8S_POD_NAMESPACE"
	argName      = "K8S_POD_NAME"
	argSandbox   = "K8S_POD_INFRA_CONTAINER_ID"
	argUID       = "K8S_POD_UID"
)

// ArgPairs parses CNI_ARGS and skips malformed pairs. Make reports those.
func (s Sandbox) ArgPairs() map[string]string {
	out := map[string]string{}
	for pair := range strings.SplitSeq(s.Args, ";") {
		if name, value, ok := strings.Cut(pair, "="); ok {
			out[name] = value
		}
	}
	return out
}

// Pod returns the pod that CNI_ARGS names. Its fields are empty outside Kubernetes.
func (s Sandbox) Pod() facts.PodRef {
	args := s.ArgPairs()
	return facts.PodRef{Namespace: args[argNamespace], Name: args[argName], UID: args[argUID]}
}

// pair is one name=value item of CNI_ARGS.
type pair struct{ name, value string }

// checkSandbox validates the CNI_* variables and checks that they match the pod.
func (p *planner) checkSandbox() {
	s := p.in.Sandbox
	if err := netconf.NetworkName(s.ContainerID); err != nil { // CNI uses the same rule for container IDs
		p.envErrorf("CNI_CONTAINERID", "%s %w", cnierr.Quote(s.ContainerID), err)
	}
	if err := selection.InterfaceName(s.IfName); err != nil {
		p.envErrorf("CNI_IFNAME", "%s %w", cnierr.Quote(s.IfName), err)
	}
	for item := range strings.SplitSeq(s.Args, ";") {
		if item == "" {
			continue
		}
		name, value, ok := strings.Cut(item, "=")
		if !ok || name == "" {
			p.envErrorf("CNI_ARGS", "%s is not a name=value pair", cnierr.Quote(item))
			continue
		}
		if i := slices.IndexFunc(p.args, func(arg pair) bool { return arg.name == name }); i >= 0 {
			p.args[i].value = value // plugins also use the last duplicate
			continue
		}
		p.args = append(p.args, pair{name, value})
	}
	if p.in.Pod != nil {
		p.checkPod(p.in.Pod)
	}
}

func (p *planner) envErrorf(field, format string, args ...any) {
	p.errs = append(p.errs, cnierr.New(cnierr.Environment, "environment", field, format, args...))
}

func (p *planner) arg(name string) (string, bool) {
	for _, arg := range p.args {
		if arg.name == name {
			return arg.value, true
		}
	}
	return "", false
}

// checkPod rejects names that are unsafe in CNI_ARGS, and a UID that differs from the sandbox's. The
// latter means that the pod was recreated and one side is stale.
func (p *planner) checkPod(pod *Pod) {
	if err := selection.Namespace(pod.Namespace); err != nil {
		p.errorf("metadata.namespace", "%s %w", cnierr.Quote(pod.Namespace), err)
	}
	if err := selection.ObjectName(pod.Name); err != nil {
		p.errorf("metadata.name", "%s %w", cnierr.Quote(pod.Name), err)
	}
	want, _ := p.arg(argUID)
	if pod.Is(want) {
		return
	}
	p.errs = append(p.errs, cnierr.New(cnierr.TryLater, p.object, "metadata.uid",
		"is %s, but the sandbox belongs to %s; the pod was recreated", cnierr.Quote(pod.UID), cnierr.Quote(want)))
}

// Is reports whether uid may refer to the pod. An empty UID on either side matches.
func (pod *Pod) Is(uid string) bool {
	return uid == "" || pod.UID == "" || uid == pod.UID || uid == pod.RuntimeUID()
}

// RuntimeUID is the UID under which the kubelet and the runtime know the pod.
func (pod *Pod) RuntimeUID() string {
	if uid := staticUID(pod); uid != "" {
		return uid
	}
	return pod.UID
}

// staticUID returns the configuration hash that the kubelet uses as a static pod's UID, or "" for
// other pods. The mirror pod in the API has a different UID.
func staticUID(pod *Pod) string {
	source, ok := pod.Annotations["kubernetes.io/config.source"]
	if !ok || source == "api" {
		return ""
	}
	return pod.Annotations["kubernetes.io/config.hash"]
}

// argString returns an attachment's CNI_ARGS: the common pairs plus the legacy MAC and IP pairs. A
// list of addresses is omitted if the network declares the ips capability, because host-local also
// reads IP and fails on a list.
func (p *planner) argString(e *selection.Element, n *netconf.Network) string {
	pairs := slices.Clone(p.podArgs)
	if e != nil && e.MAC != "" {
		pairs = setPair(pairs, "MAC", e.MAC)
	}
	if e != nil && legacyIPs(e, n) {
		pairs = setPair(pairs, "IP", strings.Join(e.IPs, ","))
	}
	items := make([]string, len(pairs))
	for i, arg := range pairs {
		items[i] = arg.name + "=" + arg.value
	}
	return strings.Join(items, ";")
}

// legacyIPs reports whether CNI_ARGS gets the IP pair; see argString.
func legacyIPs(e *selection.Element, n *netconf.Network) bool {
	if len(e.IPs) > 1 {
		return !n.Declares("ips")
	}
	return len(e.IPs) == 1
}

// commonArgs returns the runtime's pairs, completed from the pod if there is one.
func (p *planner) commonArgs() []pair {
	pod := p.in.Pod
	if pod == nil {
		return p.args
	}
	pairs := []pair{
		{argIgnore, "true"},
		{argNamespace, pod.Namespace},
		{argName, pod.Name},
		{argSandbox, p.in.Sandbox.ContainerID},
		{argUID, pod.UID},
	}
	for _, arg := range p.args {
		emptyUID := arg.name == argUID && arg.value == ""
		if arg.name == argNamespace || arg.name == argName || emptyUID {
			continue // keep the values from the pod
		}
		pairs = setPair(pairs, arg.name, arg.value)
	}
	return slices.DeleteFunc(pairs, func(arg pair) bool { return arg.name == argUID && arg.value == "" })
}

func setPair(pairs []pair, name, value string) []pair {
	for i := range pairs {
		if pairs[i].name == name {
			pairs[i].value = value
			return pairs
		}
	}
	return append(pairs, pair{name, value})
}
