// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// This file releases the addresses of a node that an administrator declares dead.
//
// It does what the operator does for a dead node, without waiting for the Node to be tainted or for its
// pods to be deleted. The administrator's confirmation is the only proof that the machine is off.

// ReleaseOptions holds the argument and flags of weft ipam release-node.
type ReleaseOptions struct {
	Node        string
	DryRun, Yes bool
	In          io.Reader
	Out, Prompt io.Writer
}

// ReleaseNode lists the node's addresses, asks for confirmation and releases them.
func ReleaseNode(ctx context.Context, store lease.Store, o ReleaseOptions) error {
	if err := checkDown(ctx, store, o.Node); err != nil {
		return err
	}

	leases, err := store.List(ctx, o.Node)
	if err != nil {
		return err
	}
	leases = slices.DeleteFunc(leases, func(l *lease.Lease) bool { // the list is by label
		return !slices.ContainsFunc(l.Spec.Holders, func(h lease.Holder) bool { return h.Node == o.Node })
	})
	if len(leases) == 0 {
		fmt.Fprintf(o.Out, "Node %s holds no addresses.\n", o.Node)
		return nil
	}

	if err := output.Table(o.Out, table(leases, o.Node)); err != nil || o.DryRun {
		return err
	}
	if !o.Yes && !confirmed(ctx, o) {
		return errors.New("not confirmed, so nothing was released; type the node's name, or pass --yes")
	}

	if err := checkDown(ctx, store, o.Node); err != nil { // it may have returned in the meantime
		return err
	}
	for _, l := range leases {
		if err := lease.ReleaseNode(ctx, store, l, o.Node); err != nil {
			return fmt.Errorf("release address %s: %w; run the command again", l.Spec.Address, err)
		}
	}
	fmt.Fprintf(o.Out, "Released %s of node %s.\n", output.Count(len(leases), "address"), o.Node)
	return nil
}

func checkDown(ctx context.Context, store lease.Store, node string) error {
	switch n, err := store.Node(ctx, node); {
	case errors.Is(err, lease.ErrMissing):
		return nil
	case n.Ready:
		return fmt.Errorf("node %s is ready, so its pods still use their addresses; delete the pods instead", node)
	default:
		return err
	}
}

func table(leases []*lease.Lease, node string) [][]string {
	rows := [][]string{{"ADDRESS", "NETWORK", "POD", "KEPT BY IPAMCLAIM"}}
	for _, l := range leases {
		claim := "-"
		if l.Spec.Claim != nil {
			claim = l.Spec.Claim.String()
		}
		for _, h := range l.Spec.Holders {
			if h.Node == node {
				rows = append(rows, []string{l.Spec.Address, output.Dash(l.NetworkOf(h)), h.Pod.String(), claim})
			}
		}
	}
	return rows
}

// confirmed reports whether the user typed the node's name before ctx ended.
func confirmed(ctx context.Context, o ReleaseOptions) bool {
	fmt.Fprintf(o.Prompt,
		"If node %s is still running, other pods will get duplicates of these addresses.\nType its name to confirm that it is powered off: ", o.Node)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(o.In).ReadString('\n') // an error leaves the name incomplete
		answer <- strings.TrimSpace(line)
	}()
	select {
	case name := <-answer:
		return name == o.Node
	case <-ctx.Done():
		return false
	}
}
