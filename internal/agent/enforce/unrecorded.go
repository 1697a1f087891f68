// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/kube/informers"
)

// sandbox is a record, or its equivalent for a running pod that has none, such as one that Multus attached.
type sandbox struct {
	*recordwatch.Sandbox
	// notFound says why the network namespace of a pod without a record is unknown.
	notFound error
}

// unrecorded is the result of the search for the sandbox of a pod without a record.
type unrecorded struct {
	sandbox
	ip, status string // of the pod at the time
	round      int64
}

// outdated reports whether the search must be repeated. u may be nil.
func (u *unrecorded) outdated(pod *informers.Pod, round int64) bool {
	return u == nil || u.ip != pod.IP || u.status != pod.Annotations[plan.StatusAnnotation] || (u.notFound != nil && u.round != round)
}

func (e *Enforcer) noteRecord(podUID string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hadRecord[podUID] = true
}

// forgetRecords drops the notes about pods that are gone.
func (e *Enforcer) forgetRecords() {
	exists := map[string]bool{}
	for _, pod := range e.Cluster.Pods() {
		exists[cached.PlanPod(pod).RuntimeUID()] = true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.hadRecord, func(uid string, _ bool) bool { return !exists[uid] })
}

// sandboxes returns the node's sandboxes, as far as they are known.
func (e *Enforcer) sandboxes() (all []sandbox) {
	for _, s := range e.Records.Sandboxes() {
		all = append(all, sandbox{Sandbox: s})
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, u := range e.unrecorded {
		all = append(all, u.sandbox)
	}
	return all
}

func (e *Enforcer) sandbox(key journal.Key) (_ sandbox, exists bool) {
	if s, recorded := e.Records.Sandbox(key); recorded {
		return sandbox{Sandbox: s}, true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, u := range e.unrecorded {
		if u.Key == key {
			return u.sandbox, true
		}
	}
	return sandbox{}, false
}

// findUnrecorded updates the sandboxes of those pods of a namespace that have no record. Without policies in
// the namespace, it searches only for pods that may still have rules.
func (e *Enforcer) findUnrecorded(namespace string, pods []*informers.Pod, hasPolicies bool) {
	found := map[facts.PodRef]*unrecorded{}
	for _, pod := range pods {
		uid := cached.PlanPod(pod).RuntimeUID()
		if pod.IP == "" || pod.Terminal || recordwatch.Newest(e.Records.ByPod(uid)) != nil {
			continue
		}
		e.mu.Lock()
		u := e.unrecorded[pod.Ref()]
		hadRecord := e.hadRecord[uid]
		e.mu.Unlock()
		if u == nil && !hasPolicies && len(e.withStatus(nil, pod)) == 0 {
			continue
		}
		if round := e.round.Load(); u.outdated(pod, round) {
			u = &unrecorded{e.search(pod), pod.IP, pod.Annotations[plan.StatusAnnotation], round}
		}
		if u.notFound == nil || !hadRecord { // otherwise its sandbox has ended, and its status lags
			found[pod.Ref()] = u
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.unrecorded, func(pod facts.PodRef, _ *unrecorded) bool { return pod.Namespace == namespace })
	maps.Copy(e.unrecorded, found)
}

// search describes the sandbox of a pod from the caches of the runtime and of Multus, which only root can write.
func (e *Enforcer) search(pod *informers.Pod) sandbox {
	uid := cached.PlanPod(pod).RuntimeUID()
	s := &recordwatch.Sandbox{
		Sandbox:      &record.Sandbox{Key: journal.Key("pod-" + uid), Finished: true},
		PodNamespace: pod.Namespace,
		PodName:      pod.Name,
		PodUID:       uid,
	}
	var err error
	s.Body, err = e.locate(uid, pod.IP)
	if err != nil {
		s.Attachments = e.withStatus(nil, pod)
		return sandbox{s, fmt.Errorf("%w (%w); recreate the pod", errNotFound, err)}
	}
	s.Key = record.Key(s.Body.Sandbox.ContainerID, s.Body.Sandbox.IfName)
	made, _ := multuscache.Load(e.MultusDir, s.Body.Sandbox.ContainerID, s.Body.Sandbox.IfName) // network-status makes up for corrupt entries
	for _, a := range made {
		if facts.IsNAD(a.Network) {
			s.Attachments = append(s.Attachments, record.Attachment{Attachment: a.Attachment, Result: a.Result, Attempted: true, Done: true})
		}
	}
	s.Attachments = e.withStatus(s.Attachments, pod)
	return sandbox{Sandbox: s}
}

var errNotFound = errors.New("the pod was attached without Weft, and its network namespace cannot be found")

// withStatus adds the links that only a pod's network-status lists. The pod's owner can remove that.
func (e *Enforcer) withStatus(all []record.Attachment, pod *informers.Pod) []record.Attachment {
	entries, _ := netstatus.Parse(pod.Annotations) // a malformed one lists nothing
	for _, entry := range entries {
		known := func(a record.Attachment) bool {
			return a.IfName == entry.Interface || (a.Network == entry.Name && (entry.Interface == "" || slices.Contains(resultNames(&a), entry.Interface)))
		}
		if !facts.IsNAD(entry.Name) || len(entry.Interface) > maxLinkName || slices.ContainsFunc(all, known) {
			continue
		}
		a := plan.Attachment{Network: entry.Name, IfName: entry.Interface}
		namespace, name, _ := strings.Cut(entry.Name, "/")
		if nad, exists := e.Cluster.NAD(namespace, name); exists {
			a.Conf, _ = netconf.ParseNetwork([]byte(nad.Config), "") // Governs needs only the plugins' types
		}
		all = append(all, record.Attachment{Attachment: a, Attempted: true, Done: true})
	}
	return all
}

// locate finds the one network namespace that the runtime's CNI results name for a pod's UID and that has
// the pod's address. The address rules out a path that has been reused.
func (e *Enforcer) locate(podUID, podIP string) (record.Body, error) {
	adds, err := multuscache.RuntimeAdds(e.ResultsDir, podUID)
	if err != nil {
		return record.Body{}, err
	}
	ip, _ := netip.ParseAddr(podIP) // an invalid one is in no namespace
	var found []record.Body
	for _, add := range adds {
		if id := netnsWith(add.Sandbox.Netns, ip); id != "" {
			found = append(found, record.Body{Sandbox: add.Sandbox, NetnsID: id})
		}
	}
	if len(found) != 1 {
		return record.Body{}, fmt.Errorf("%s names %d that the agent can open and that have the pod's address", e.ResultsDir, len(found))
	}
	return found[0], nil
}

// netnsWith returns the record.Body.NetnsID of the network namespace at a path if it has an address, or else "".
func netnsWith(path string, ip netip.Addr) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	stat := info.Sys().(*syscall.Stat_t)
	ns, err := kernel.Namespace{Path: path, ID: stat.Ino}.Open()
	if err != nil {
		return ""
	}
	defer ns.Close()
	links, _ := ns.Links() // none has the address then
	for _, l := range links {
		if slices.ContainsFunc(l.Addrs, func(p netip.Prefix) bool { return p.Addr() == ip }) {
			return fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
		}
	}
	return ""
}
