// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// runningPods measures how long a kubelet takes to start many pods. Each contender gets a new cluster,
// which is faster than deleting the pods.
func (b *bench) runningPods(ctx context.Context) error {
	r := newRow(fmt.Sprintf("%d pods, 2 networks: time until all are Running", b.pods), "s").charted()
	// With the plugins alone, the runtime would attach only the primary network.
	order := slices.DeleteFunc(contenders(), func(who contender) bool { return who.column == alone })
	times := map[column][]float64{}
	for round := range b.rounds {
		for i := range order {
			who := order[(round+i)%len(order)] // the kernel may still be removing the previous cluster
			seconds, err := b.timePods(ctx, who)
			if err != nil {
				return fmt.Errorf("%s: %w", who.column, err)
			}
			fmt.Fprintf(os.Stderr, "round %d: %s took %.1f s\n", round+1, who.column, seconds)
			times[who.column] = append(times[who.column], seconds)
		}
	}
	for who, all := range times {
		r.Values[who] = median(all)
	}
	b.add(r.withRounds(times))
	return nil
}

// timePods starts the pods in a new cluster.
func (b *bench) timePods(ctx context.Context, who contender) (seconds float64, _ error) {
	err := b.withCluster(ctx, true, func(c *cluster) error {
		nodes, err := c.startNodes(ctx, who)
		if err != nil {
			return err
		}
		if err := await(ctx, "the default service account", func() error {
			_, err := c.client.CoreV1().ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{})
			return err
		}); err != nil {
			return err
		}
		n := nodes[0]
		if err := n.runPods(ctx, 1); err != nil { // warm-up
			return err
		}
		start := time.Now()
		if err := n.runPods(ctx, b.pods); err != nil {
			return err
		}
		seconds = time.Since(start).Seconds()
		return n.verify(ctx, n.serial, 2)
	})
	return seconds, err
}

// runPods creates pods and waits until all of the node's pods are Running.
func (n *node) runPods(ctx context.Context, count int) error {
	for range count {
		n.serial++
		if _, err := n.CreatePod(ctx, namespace, fmt.Sprint("pod-", n.serial), strings.Join(macvlans(2), ",")); err != nil {
			return err
		}
	}
	watch, err := n.Client.CoreV1().Pods(namespace).Watch(ctx, metav1.ListOptions{FieldSelector: "status.phase=Running"})
	if err != nil {
		return err
	}
	defer watch.Stop()
	running := map[string]bool{}
	for event := range watch.ResultChan() {
		if p, ok := event.Object.(*corev1.Pod); ok {
			running[p.Name] = true
		}
		if len(running) == n.serial {
			return nil
		}
	}
	return fmt.Errorf("only %d of %d pods were Running when the watch ended", len(running), n.serial)
}
