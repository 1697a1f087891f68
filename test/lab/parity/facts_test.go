// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// kernelState prints one fact per line, under headings that start with "=". A path shows the effect of all
// rules and of the order of routes.
const kernelState = `
	state() {
		echo = $1link; ip -o -d link
		echo = $1address; ip -o address
		echo = $1qdisc; tc qdisc
		echo = $1nftables; nft --terse list ruleset
		echo = $1sysctl; grep -rs . /proc/sys/net | sed 's/conntrack_count:[1-9].*/conntrack_count:some/'
		for v in 4 6; do
			echo = $1route; ip -o -$v route show table all
			echo = $1rule; ip -$v rule | sed "s/^/IPv$v /"
		done
	}
	path() { ip -o route get "$@" 2>&1 | sed -E 's/ from [^ ]+//; s/ (src|uid|metric|proto) .*//'; }
	if [ "$nested" ]; then state inner-; exit; fi
	state
	echo = path
	for to in 203.0.113.1 2001:db8:ff::1; do echo "$to: $(path $to)"; done`

// facts returns what a pod has, as lines of the form "aspect: text".
func (n *node) facts(ctx context.Context, w workload) ([]string, error) {
	facts, errConnections := n.connections(w) // first, so that the state shows whether the pod tracks them
	state, errState := n.inPod(ctx, w, kernelState)
	if strings.Contains(w.script, "$inner") && n.exists(w.inner()) {
		inner, err := n.Exec(ctx, "nested=1", "nsenter", "--net="+w.inner(), "sh", "-ec", kernelState)
		state, errState = state+inner, errors.Join(errState, err)
	}
	if w.neighbour != "" {
		cached, err := n.Exec(ctx, "sh", "-ec", "ip neighbour show "+w.neighbour+" | grep -o 'lladdr [^ ]*'")
		state, errState = state+"= neighbour\n"+cached, errors.Join(errState, err)
	}
	status, errStatus := n.networkStatus(ctx, w)
	warnings, errWarnings := n.warnings(ctx, w)
	if err := errors.Join(errConnections, errState, errStatus, errWarnings); err != nil {
		return nil, err
	}

	var aspect, table string
	for line := range strings.Lines(normalize(state + status)) {
		line = strings.Join(strings.Fields(line), " ")
		if heading, ok := strings.CutPrefix(line, "= "); ok {
			aspect = heading
			table = ""
		} else if strings.HasSuffix(aspect, "nftables") && strings.HasPrefix(line, "table ") {
			table = line + " "
			facts = append(facts, aspect+": "+table)
		} else if line != "" {
			facts = append(facts, aspect+": "+table+line)
		}
	}
	for _, e := range warnings {
		facts = append(facts, "event: "+e.Reason+": "+e.Message)
	}
	return facts, nil
}

func (n *node) exists(file string) bool {
	_, err := os.Stat(n.Path(file))
	return err == nil
}

var (
	linkMAC = regexp.MustCompile(`(?m)^\d+: ([^:@]+).* link/ether (\S+)`)
	// formerMAC matches the MAC that a link had before a bond gave it another.
	formerMAC = regexp.MustCompile(`(?m)^\d+: ([^:@]+).* perm_hwaddr (\S+)`)
	// random matches what differs between any two pods: indexes and identifiers outside the pod, addresses that
	// are derived from a random MAC, timers and keys.
	random = regexp.MustCompile(`@if\d+|cni-[0-9a-f]+|fe80::[0-9a-f:]*:[0-9a-f]{1,4}\b|(bridge_id|designated_\w+|root_id|\w+_timer) +\S+|` +
		`(_key|_secret):.*`)
)

// normalize replaces each MAC that no workload chose with the name of the first link that has or had it.
func normalize(text string) string {
	for _, m := range slices.Concat(linkMAC.FindAllStringSubmatch(text, -1), formerMAC.FindAllStringSubmatch(text, -1)) {
		if !strings.HasPrefix(m[2], chosenMACs) {
			text = strings.ReplaceAll(text, m[2], "MAC("+m[1]+")")
		}
	}
	return random.ReplaceAllString(text, "*")
}

// networkStatus returns one line for each key of each entry of the annotation.
func (n *node) networkStatus(ctx context.Context, w workload) (string, error) {
	pod, err := n.Client.CoreV1().Pods(metav1.NamespaceDefault).Get(ctx, n.sandboxes[w.name].Pod.Name, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	var entries []map[string]json.RawMessage
	if err := json.Unmarshal([]byte(pod.Annotations["k8s.v1.cni.cncf.io/network-status"]), &entries); err != nil {
		return "", fmt.Errorf("network-status of %s: %w", pod.Name, err)
	}
	var text strings.Builder
	text.WriteString("= network-status\n")
	for i, entry := range entries {
		for key, value := range entry {
			line, err := json.Marshal(value) // without white space
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&text, "%d %s %s\n", i, key, line)
		}
	}
	return text.String(), nil
}

func (n *node) warnings(ctx context.Context, w workload) ([]corev1.Event, error) {
	list, err := n.Client.CoreV1().Events(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{
		FieldSelector: "type=Warning,involvedObject.name=" + n.sandboxes[w.name].Pod.Name,
	})
	return list.Items, err
}

func (n *node) hasWarning(ctx context.Context, w workload, reason string) error {
	all, err := n.warnings(ctx, w)
	if err == nil && !slices.ContainsFunc(all, func(e corev1.Event) bool { return e.Reason == reason }) {
		return fmt.Errorf("the pod has %d other warnings", len(all))
	}
	return err
}

// differences returns the facts that only Multus' pod has, each after "-", and those of only Weft's after "+".
// It omits a connection that works only with Weft, if it leaves by the same links.
func differences(multus, weft []string) (all []string) {
	surplus := map[string]int{}
	for _, fact := range multus {
		if working := strings.Replace(fact, " fails by ", " works by ", 1); slices.Contains(weft, working) {
			fact = working
		}
		surplus[fact]--
	}
	for _, fact := range weft {
		surplus[fact]++
	}
	for _, fact := range slices.Sorted(maps.Keys(surplus)) {
		if surplus[fact] < 0 {
			all = append(all, "-"+fact)
		} else if surplus[fact] > 0 {
			all = append(all, "+"+fact)
		}
	}
	return all
}
