// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// quietTime precedes each edit, so that the agent does not take it for part of a burst.
const quietTime = time.Second

// plugLimit is the target in milliseconds. An agent that waited for its changes to settle would take twice as long.
const plugLimit = 250

// hotPlug measures the time from an edit of a running pod's annotation until its network-status has followed.
func (b *bench) hotPlug(ctx context.Context) error {
	const config = "{cni: {hotPlug: true}, ipam: {enabled: true}}"
	return b.withCluster(ctx, false, func(c *cluster) error {
		if err := c.applyIPAM(ctx); err != nil {
			return err
		}
		nodes, err := c.startNodes(ctx, weftWith(weft, config), weftWith(previous, config))
		if err != nil {
			return err
		}
		networks, err := defaultLoad{networks: 1}.addNetworks(ctx, c, 0)
		if err != nil {
			return err
		}

		s, err := interleave(nodes, min(b.warmup, 1), b.bursts, func(n *node) (cycles, error) {
			return n.plugCycle(ctx, networks[ipamType(weft)][0])
		})
		if err != nil {
			return err
		}

		const work = "1 running pod, 1 network, cluster-wide IPAM: "
		b.add(newRow(work+"hot-plug", "ms").withRounds(s.rounds(func(c cycles) []time.Duration { return c.add.batches })).limit(plugLimit),
			newRow(work+"hot-unplug", "ms").withRounds(s.rounds(func(c cycles) []time.Duration { return c.del.batches })).limit(plugLimit))
		return nil
	})
}

// plugCycle starts a pod without secondary networks, plugs and unplugs a network, and removes the pod.
func (n *node) plugCycle(ctx context.Context, network string) (c cycles, err error) {
	pods, err := n.newPods(ctx, 1, nil)
	if err != nil {
		return c, err
	}
	p := pods[0]
	if err := n.attach(ctx, p); err != nil {
		return c, err
	}

	if c.add, err = n.timeEdit(ctx, p, network, 1); err != nil {
		return c, err
	}
	if c.del, err = n.timeEdit(ctx, p, "", 0); err != nil {
		return c, err
	}

	if err := n.detach(ctx, p); err != nil {
		return c, err
	}
	return c, n.deletePods(ctx, pods)
}

// timeEdit sets a pod's networks, and waits until the pod reports the given number of secondary addresses.
func (n *node) timeEdit(ctx context.Context, p pod, networks string, addresses int) (timing, error) {
	if err := pause(ctx, quietTime); err != nil {
		return timing{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	pods := n.Client.CoreV1().Pods(namespace)
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{"k8s.v1.cni.cncf.io/networks":%q}}}`, networks)

	start := time.Now()
	edited, err := pods.Patch(ctx, p.Pod.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil {
		return timing{}, err
	}
	changes, err := pods.Watch(ctx, metav1.SingleObject(edited.ObjectMeta))
	if err != nil {
		return timing{}, err
	}
	defer changes.Stop()

	for change := range changes.ResultChan() {
		now, isPod := change.Object.(*corev1.Pod)
		if !isPod {
			break
		}
		if count, err := countAttached([]corev1.Pod{*now}, addresses, true); count == 1 || err != nil {
			return timing{batches: []time.Duration{time.Since(start)}}, err
		}
	}
	return timing{}, errors.Join(fmt.Errorf("the network-status of pod %s did not follow its networks %q", p.Pod.Name, networks), ctx.Err())
}
