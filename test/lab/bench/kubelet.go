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

	"github.com/weftnet/weft/test/lab"
)

// podLoad is a set of pods that a kubelet starts at once.
type podLoad struct {
	pods, networks int
	// clusterWide takes addresses from weft-ipam under Weft and from whereabouts under Multus, not from host-local.
	clusterWide bool
	target      float64 // for the ratio; 0 for none
}

func (l podLoad) row() row {
	ipam := "`host-local`"
	if l.clusterWide {
		ipam = "cluster-wide IPAM"
	}

	r := newRow(fmt.Sprintf("%d pods, %d networks, %s: start", l.pods, l.networks, ipam), "s").charted()
	if l.target > 0 {
		return r.ratioLimit(l.target)
	}
	return r
}

func (l podLoad) contenders() []contender {
	if l.clusterWide {
		return []contender{
			{weft, lab.WeftConf, (*node).installWeftWithIPAM},
			{previous, lab.WeftConf, (*node).installWeftWithIPAM},
			{thick, multusConf, (*node).installThickWithWhereabouts},
		}
	}

	// With the plugins alone, the runtime would attach only the primary network.
	return slices.DeleteFunc(contenders(), func(who contender) bool { return who.column == alone })
}

// prepareNetworks returns the names of the pods' networks, and creates those that a new cluster lacks.
func (l podLoad) prepareNetworks(ctx context.Context, c *cluster, who column) (names []string, _ error) {
	if !l.clusterWide {
		return macvlans(l.networks), nil
	}

	plugin := ipamType(whereabouts)
	if who.isWeft() {
		plugin = ipamType(weft)
	}

	for i := range l.networks {
		name := fmt.Sprint("cluster-wide-", i)
		ipam := fmt.Sprintf(`{"type":%q,"range":"10.%d.0.0/22"}`, plugin, 100+i)
		if err := c.addNetwork(ctx, name, macvlanWith(name, ipam)); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// runningPods measures how long a kubelet takes to start many pods.
func (b *bench) runningPods(ctx context.Context) error {
	for _, load := range []podLoad{
		{pods: b.pods, networks: 2, clusterWide: true, target: 0.6},
		{pods: max(b.pods*3/10, 1), networks: 8, clusterWide: true, target: 0.35},
		{pods: b.pods, networks: 2},
	} {
		r := load.row()
		times, err := b.timeRounds(ctx, load)
		if err != nil {
			return fmt.Errorf("%s: %w", r.Name, err)
		}
		b.add(r.withRounds(times))
	}
	return nil
}

// timeRounds rotates the contenders' order, because the kernel may still be removing the previous cluster.
func (b *bench) timeRounds(ctx context.Context, load podLoad) (rounds, error) {
	order := load.contenders()
	times := rounds{}
	for round := range b.rounds {
		for i := range order {
			who := order[(round+i)%len(order)]
			seconds, err := b.timePods(ctx, load, who)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", who.column, err)
			}

			fmt.Fprintf(os.Stderr, "round %d: %s took %.1f s\n", round+1, who.column, seconds)
			times[who.column] = append(times[who.column], seconds)
		}
	}
	return times, nil
}

// timePods starts the pods in a new cluster, which is faster than deleting those of the last run.
func (b *bench) timePods(ctx context.Context, load podLoad, who contender) (seconds float64, _ error) {
	err := b.withCluster(ctx, true, func(c *cluster) error {
		networks, err := load.prepareNetworks(ctx, c, who.column)
		if err != nil {
			return err
		}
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
		if err := n.runPods(ctx, 1, networks); err != nil { // warm-up
			return err
		}

		start := time.Now()
		if err := n.runPods(ctx, load.pods, networks); err != nil {
			return err
		}
		seconds = time.Since(start).Seconds()
		return n.verify(ctx, n.serial, load.networks)
	})
	return seconds, err
}

// runPods creates pods and waits until all of the node's pods are Running.
func (n *node) runPods(ctx context.Context, count int, networks []string) error {
	for range count {
		n.serial++
		if _, err := n.CreatePod(ctx, namespace, fmt.Sprint("pod-", n.serial), strings.Join(networks, ",")); err != nil {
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
