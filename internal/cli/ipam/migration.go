// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package ipam implements weft ipam: it moves address allocations between whereabouts and Weft, and
// releases those of a dead node.
//
// Both directions check for problems, stop the current allocator with an admission policy, copy its
// allocations, and only then let the other one start. The phase is stored in the cluster (see package
// takeover), so either command can follow an interrupted run of either.
package ipam

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

// Options holds the flags of both commands.
type Options struct {
	DryRun           bool
	DropOrphans      bool
	IgnoreNodeSlices bool
	// Namespace is where an export writes. The default is the namespace of the existing pools.
	Namespace string
	// FlatFile is the content of the nodes' whereabouts.conf, or nil.
	FlatFile []byte
	// Settle is the time for requests in flight to end, and for every API server to load a policy.
	Settle        time.Duration
	Out, Progress io.Writer
}

// Problems lists what the user must resolve before a command can continue.
type Problems []string

// Error returns one line per problem.
func (p Problems) Error() string {
	lines := slices.Compact(slices.Sorted(slices.Values(p)))
	return output.Count(len(lines), "problem") + ":\n  " + strings.Join(lines, "\n  ")
}

type migration struct {
	Options
	api  *rest.Client
	mark *admissionv1.ValidatingAdmissionPolicyBinding
	pods map[string]pod // every pod seen before whereabouts was stopped
}

// run reads the phase and calls steps. It adds the state of the cluster to an error.
func run(ctx context.Context, api *rest.Client, o Options, steps func(*migration, context.Context) error) error {
	m := &migration{Options: o, api: api, mark: whereaboutsGuard().binding(), pods: map[string]pod{}}
	if err := m.require(ctx, lease.Resource(), "apply Weft's CRDs and set ipam.enabled"); err != nil {
		return err
	}
	err := api.Do(ctx, rest.Request{Method: http.MethodGet, Resource: bindings(), Name: takeover.Policy}, m.mark)
	if err != nil && !rest.NotFound(err) {
		return err
	}
	if err = steps(m, ctx); err != nil && m.phase() != "" && m.phase() != takeover.Imported {
		return fmt.Errorf("%w\nNew pods on whereabouts networks cannot start until weft ipam import or weft ipam export completes", err)
	}
	return err
}

func (m *migration) require(ctx context.Context, resource rest.Resource, remedy string) error {
	_, err := m.api.Find(ctx, rest.Query{Resource: resource, Fields: "metadata.name=weft-probe"})
	if cluster.NotServed(err) {
		return fmt.Errorf("the cluster has no %s CRD; %s", resource.Kind, remedy)
	}
	return err
}

// check runs plan while pods still come and go. The lists of a snapshot are not simultaneous, so it
// reports only the problems that two snapshots share.
func (m *migration) check(ctx context.Context, plan func(*snapshot)) error {
	var first []string
	for {
		s, err := readSnapshot(ctx, m.api, m.FlatFile)
		if err != nil {
			return err
		}
		maps.Copy(m.pods, s.pods)
		plan(s)
		if first != nil {
			s.problems = slices.DeleteFunc(s.problems, func(p string) bool {
				_, lasting := slices.BinarySearch(first, p)
				return !lasting
			})
		}
		if first != nil || len(s.problems) == 0 {
			for _, warning := range s.warnings {
				fmt.Fprintln(m.Out, "warning:", warning)
			}
			return s.err()
		}
		first = slices.Sorted(slices.Values(s.problems))
		wake.Pause(ctx, m.Settle/2)
	}
}

// settledSnapshot reads the cluster once the stopped allocator can no longer write.
func (m *migration) settledSnapshot(ctx context.Context, stopped string) (*snapshot, error) {
	fmt.Fprintf(m.Progress, "%s has stopped allocating; waiting %s for requests in flight\n", stopped, m.Settle)
	wake.Pause(ctx, m.Settle)
	return readSnapshot(ctx, m.api, m.FlatFile)
}
