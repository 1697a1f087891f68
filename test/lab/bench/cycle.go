// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containernetworking/cni/libcni"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

// pod is a sandbox and the networks that its runtime calls, in order.
type pod struct {
	lab.Sandbox
	calls []*libcni.NetworkConfigList
}

func (p pod) arguments(call int) *libcni.RuntimeConf {
	arguments := p.Runtime()
	if call > 0 {
		arguments.IfName = fmt.Sprint("net", call)
	}
	return arguments
}

// newPods creates Pod objects and sandboxes. It reuses the network namespaces of earlier pods, because
// the kernel destroys namespaces in the background, which would slow down the next contender.
func (n *node) newPods(ctx context.Context, count int, networks []string) ([]pod, error) {
	calls := []*libcni.NetworkConfigList{n.network}
	if n.column == alone {
		for _, name := range networks {
			list, err := libcni.NetworkConfFromBytes(fmt.Appendf(nil, `{"cniVersion":"1.0.0","name":%q,"plugins":[%s]}`, name, n.cluster.networks[name]))
			if err != nil {
				return nil, err
			}
			calls = append(calls, list)
		}
	}

	pods := make([]pod, count)
	for i := range pods {
		n.serial++
		object, err := n.CreatePod(ctx, namespace, fmt.Sprintf("%s-%d", n.Name, n.serial), strings.Join(networks, ","))
		if err != nil {
			return nil, err
		}
		if i == len(n.namespaces) {
			sandbox, err := n.NewSandbox(ctx, object)
			if err != nil {
				return nil, err
			}
			n.namespaces = append(n.namespaces, sandbox.NetNS)
		}
		id := strings.Repeat(strings.ReplaceAll(string(object.UID), "-", ""), 2)
		pods[i] = pod{lab.Sandbox{ID: id, NetNS: n.namespaces[i], Pod: object}, calls}
	}
	// A kubelet takes longer than this to call ADD, so daemons normally have the pod in their cache.
	return pods, pause(ctx, 10*time.Millisecond)
}

func (n *node) deletePods(ctx context.Context, pods []pod) error {
	_, err := each(ctx, pods, 4, func(ctx context.Context, p pod) error { return n.DeletePod(ctx, p.Pod) })
	return err
}

// attach calls ADD. After a failure it calls DEL and retries, like a kubelet. Thin Multus needs that on
// a busy node, because it waits only 250 ms for the pod.
func (n *node) attach(ctx context.Context, p pod) (err error) {
	for attempt := range time.Duration(10) {
		for i, network := range p.calls {
			if _, err = n.CNI(n.account).AddNetworkList(ctx, network, p.arguments(i)); err != nil {
				break
			}
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		if n.retries.Add(1) == 1 {
			fmt.Printf("bench: %s: retrying a failed ADD: %v\n", n.column, err)
		}
		if errDel := errors.Join(n.detach(ctx, p), pause(ctx, rand.N((attempt+1)*time.Second))); errDel != nil {
			return errors.Join(err, errDel)
		}
	}
	return err
}

func (n *node) detach(ctx context.Context, p pod) error {
	for i, network := range slices.Backward(p.calls) {
		if err := n.CNI(n.account).DelNetworkList(ctx, network, p.arguments(i)); err != nil {
			return err
		}
	}
	return nil
}

// timing holds the durations of successful calls, and of the batches that they were part of.
type timing struct {
	calls, batches []time.Duration
	cpu            []usage // per pod, for each batch of a cycle
}

func (t *timing) merge(other timing) {
	t.calls, t.batches = append(t.calls, other.calls...), append(t.batches, other.batches...)
	t.cpu = append(t.cpu, other.cpu...)
}

// each calls f for all items, width at a time, and returns the first error.
func each[T any](ctx context.Context, items []T, width int, f func(context.Context, T) error) (t timing, first error) {
	var calls sync.WaitGroup
	var mu sync.Mutex
	slots := make(chan struct{}, width)
	start := time.Now()
	for _, item := range items {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		issued := time.Now()
		calls.Go(func() {
			err := f(ctx, item)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			first = cmp.Or(first, err)
			if err == nil {
				t.calls = append(t.calls, time.Since(issued))
			}
		})
	}
	calls.Wait()
	t.batches = []time.Duration{time.Since(start)}
	return t, cmp.Or(first, ctx.Err())
}

// cycles holds the times of attaching and detaching pods.
type cycles struct{ add, del timing }

// cycle attaches count new pods at once, then detaches them at once, and verifies both steps.
func (n *node) cycle(ctx context.Context, count int, networks []string) (c cycles, err error) {
	pods, err := n.newPods(ctx, count, networks)
	if err != nil {
		return c, err
	}
	if c.add, err = n.batch(ctx, pods, n.attach); err != nil {
		return c, err
	}
	if err := n.verify(ctx, count, n.cluster.addressesOn(networks)); err != nil {
		return c, err
	}
	if c.del, err = n.batch(ctx, pods, n.detach); err != nil {
		return c, err
	}
	if left := n.reserved(); left != 0 {
		return c, fmt.Errorf("host-local still holds %d addresses after DEL", left)
	}
	return c, n.deletePods(ctx, pods)
}

// batch calls f for all pods at once. After several pods it lets the node send their events, which count
// as CPU time of this batch, and would otherwise slow down the next.
func (n *node) batch(ctx context.Context, pods []pod, f func(context.Context, pod) error) (timing, error) {
	before, errBefore := n.used()
	t, err := each(ctx, pods, len(pods), f)
	if err == nil && len(pods) > 1 {
		_, err = n.newRequests(ctx)
	}
	after, errAfter := n.used()
	t.cpu = []usage{after.perPod(before, len(pods))}
	return t, errors.Join(errBefore, err, errAfter)
}

// reserved returns the number of addresses that host-local holds.
func (n *node) reserved() int {
	files, _ := filepath.Glob(n.Path("/var/lib/cni/networks/*/10.*"))
	return len(files)
}

// addressesOn returns the number of addresses that a pod gets on the networks.
func (c *cluster) addressesOn(networks []string) (count int) {
	for _, name := range networks {
		count += max(strings.Count(c.networks[name], `"range":`), 1)
	}
	return count
}

// verify checks that at least count pods report the given number of secondary addresses.
func (n *node) verify(ctx context.Context, count, addresses int) error {
	list, err := n.Client.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + n.Name})
	if err != nil {
		return err
	}
	attached := n.reserved() / (addresses + 1)
	if n.column != alone {
		if attached, err = countAttached(list.Items, addresses, n.column != static); err != nil {
			return err
		}
	}
	if attached < count {
		return fmt.Errorf("only %d of %d pods have all their networks", attached, count)
	}
	return nil
}

// countAttached counts the pods whose network-status has the given number of secondary addresses.
func countAttached(pods []corev1.Pod, addresses int, unique bool) (count int, err error) {
	holders := map[string]string{}
	for _, p := range pods {
		var status []struct {
			Default bool
			IPs     []string
		}
		if err := json.Unmarshal([]byte(cmp.Or(p.Annotations["k8s.v1.cni.cncf.io/network-status"], "[]")), &status); err != nil {
			return 0, fmt.Errorf("parse the network-status of pod %s: %w", p.Name, err)
		}
		found := 0
		for _, network := range status {
			if network.Default {
				continue
			}
			for _, address := range network.IPs {
				if unique && holders[address] != "" {
					return 0, fmt.Errorf("pods %s and %s both have the address %s", holders[address], p.Name, address)
				}
				holders[address] = p.Name
				found++
			}
		}
		if found == addresses {
			count++
		}
	}
	return count, nil
}
