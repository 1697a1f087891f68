// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weftnet/weft/test/lab"
)

// defaultLoad is a number of pods whose networks have cluster-wide IPAM with its default settings.
type defaultLoad struct {
	name           string
	pods, networks int
	dualStack      bool // with an IPv6 gateway, for which macvlan awaits duplicate address detection
	bridged        bool // with the bridge plugin in place of macvlan
	runs           int
	target         float64 // for the ratio of ADD
}

// ipam returns the keys of network i's ipam section, which weft-ipam and whereabouts read alike. Each load has its own
// ranges.
func (l defaultLoad) ipam(load, i int) string {
	ipv4 := fmt.Sprintf(`"range":"10.%d.%d.0/22"`, 110+load, 4*i)
	if !l.dualStack {
		return ipv4
	}
	return fmt.Sprintf(`"ipRanges":[{%s},{"range":"fd00:%d:%d::/64"}],"gateway":"fd00:%[2]d:%[3]d::1"`, ipv4, 110+load, 1+i)
}

// addNetworks creates the NADs of a load with the given index, and returns their names by IPAM plugin.
func (l defaultLoad) addNetworks(ctx context.Context, c *cluster, load int) (map[string][]string, error) {
	networks := map[string][]string{}
	for _, plugin := range []string{ipamType(weft), ipamType(whereabouts)} {
		for i := range l.networks {
			name := fmt.Sprintf("%s-%d-%d", plugin, load, i)
			ipam := fmt.Sprintf(`{"type":%q,%s}`, plugin, l.ipam(load, i))
			config := macvlanWith(name, ipam)
			if l.bridged {
				config = fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"type":"bridge","bridge":%q,"ipam":%s}`, name, lanBridge, ipam)
			}

			if err := c.addNetwork(ctx, name, config); err != nil {
				return nil, err
			}
			networks[plugin] = append(networks[plugin], name)
		}
	}
	return networks, nil
}

// lanBridge is each node's bridge for secondary networks.
const lanBridge = "br1"

// addBridge creates lanBridge with an uplink.
func (n *node) addBridge(ctx context.Context) error {
	for _, command := range []string{
		"link add " + lanBridge + " up type bridge",
		"link add uplink up master " + lanBridge + " type veth peer name uplink-peer",
		"link set uplink-peer up",
	} {
		if _, err := n.Exec(ctx, strings.Fields("ip "+command)...); err != nil {
			return err
		}
	}
	return nil
}

// defaults measures what a user of the README's example gets: weft-ipam with its check for other hosts, beside thick
// Multus with whereabouts.
func (b *bench) defaults(ctx context.Context) error {
	return b.withCluster(ctx, false, func(c *cluster) error {
		if err := c.applyIPAM(ctx); err != nil {
			return err
		}
		nodes, err := c.startNodes(ctx,
			weftWith(weft, "ipam: {enabled: true}"),
			weftWith(previous, "ipam: {enabled: true}"),
			weftWith(unchecked, "ipam: {enabled: true, probe: false}"),
			contender{thick, multusConf, (*node).installThickWithWhereabouts})
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if err := n.addBridge(ctx); err != nil {
				return err
			}
		}

		for i, load := range []defaultLoad{
			{name: "1 pod, 1 network", pods: 1, networks: 1, runs: b.runs, target: 0.55},
			{name: "1 pod, 8 networks", pods: 1, networks: 8, runs: max(b.runs/3, 1), target: 0.45},
			{name: "1 pod, 1 dual-stack network", pods: 1, networks: 1, dualStack: true, runs: max(b.runs/5, 1), target: 0.12},
			{name: "1 pod, 1 bridge network", pods: 1, networks: 1, bridged: true, runs: max(b.runs/3, 1), target: 0.55},
			{name: fmt.Sprintf("%d pods at once, 2 networks", b.width), pods: b.width, networks: 2, runs: b.rounds, target: 0.5},
		} {
			if err := b.measureDefaults(ctx, nodes, i, load); err != nil {
				return fmt.Errorf("%s: %w", load.name, err)
			}
		}
		return nil
	})
}

// measureDefaults adds the rows of a load, which has the given index.
func (b *bench) measureDefaults(ctx context.Context, nodes []*node, index int, load defaultLoad) error {
	networks, err := load.addNetworks(ctx, nodes[0].cluster, index)
	if err != nil {
		return err
	}

	s, err := interleave(nodes, min(b.warmup, 1), load.runs, func(n *node) (cycles, error) {
		if n.conf == lab.WeftConf {
			return n.cycle(ctx, load.pods, networks[ipamType(weft)])
		}
		return n.cycle(ctx, load.pods, networks[ipamType(whereabouts)])
	})
	if err != nil {
		return err
	}

	work := load.name + ", cluster-wide IPAM: "
	adds := s.rounds(func(c cycles) []time.Duration { return c.add.batches })
	dels := s.rounds(func(c cycles) []time.Duration { return c.del.batches })
	withoutCheck := rounds{weft: adds[unchecked], thick: adds[thick]}
	delete(adds, unchecked)
	delete(dels, unchecked)
	b.add(newRow(work+"ADD", "ms").withRounds(adds).ratioLimit(load.target).charted(),
		newRow(work+"DEL", "ms").withRounds(dels).ratioLimit(noise),
		newRow(work+"ADD with `ipam.probe: false`", "ms").withRounds(withoutCheck))
	return nil
}
