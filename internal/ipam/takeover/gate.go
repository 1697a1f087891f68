// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package takeover decides whether an agent serves networks with ipam.type whereabouts.
//
// "weft ipam import" stops whereabouts with an admission policy and records its progress in an
// annotation on the policy's binding. The mark therefore cannot outlive the policy's effect.
package takeover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	// Policy names the ValidatingAdmissionPolicy that stops whereabouts, and its binding.
	Policy = "weft-stop-whereabouts"
	// PhaseAnnotation holds a Phase on that binding.
	PhaseAnnotation = "weftnet.github.io/takeover"

	// crdName is one of whereabouts' CRDs.
	crdName = "ippools.whereabouts.cni.cncf.io"

	// A stale answer only fails an ADD, because admission policies keep the allocators apart.
	maxAge       = 2 * time.Second
	pollInterval = time.Minute
	readTimeout  = 10 * time.Second
)

// Phase is the progress of a takeover. whereabouts is stopped in every phase.
type Phase string

// The phases. Weft allocates only in Imported.
const (
	Importing Phase = "importing" // the leases are incomplete
	Imported  Phase = "imported"
	Exporting Phase = "exporting" // whereabouts' objects are incomplete
)

// Gate reads the mark. It is safe for concurrent use.
type Gate struct {
	// OnOpen is called when the gate opens, and must not block. Set it before the first use.
	OnOpen func()

	api      *rest.Client
	markFile string
	log      *slog.Logger

	lock chan struct{} // guards the fields below
	open bool
	read time.Time
}

// NewGate returns a gate that keeps markFile in existence while it is open. The file lets weft-cni
// skip whereabouts on DEL without asking the agent.
func NewGate(api *rest.Client, markFile string, log *slog.Logger) *Gate {
	return &Gate{OnOpen: func() {}, api: api.WithoutRetries(), markFile: markFile, log: log, lock: make(chan struct{}, 1)}
}

// Run keeps the mark file current on a node where no pod starts. It returns when ctx ends.
func (g *Gate) Run(ctx context.Context) {
	wait.JitterUntilWithContext(ctx, func(ctx context.Context) {
		if _, err := g.Open(ctx); err != nil && ctx.Err() == nil {
			g.log.Warn("cannot read the state of the whereabouts takeover; retrying", "error", err)
		}
	}, pollInterval, 1, true)
}

// Open reports whether Weft serves whereabouts networks: the import is complete, or the cluster has
// neither an import nor whereabouts' CRDs.
func (g *Gate) Open(ctx context.Context) (bool, error) {
	const failed = "cannot determine whether Weft has taken over from whereabouts: %w"
	select {
	case g.lock <- struct{}{}:
		defer func() { <-g.lock }()
	case <-ctx.Done():
		return false, fmt.Errorf(failed, ctx.Err())
	}
	if time.Since(g.read) < maxAge {
		return g.open, nil
	}
	open, err := g.readMark(ctx)
	if err == nil {
		err = g.syncFile(open)
	}
	if err != nil {
		return false, fmt.Errorf(failed, err)
	}
	switch {
	case open && !g.open:
		g.log.Info("allocating addresses for whereabouts networks")
		g.OnOpen()
	case !open && (g.open || g.read.IsZero()):
		g.log.Info("leaving whereabouts networks to whereabouts until weft ipam import completes")
	}
	g.open = open
	g.read = time.Now()
	return open, nil
}

func (g *Gate) readMark(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var binding rest.Object
	bindings := rest.NewResource("ValidatingAdmissionPolicyBinding", "admissionregistration.k8s.io/v1", "validatingadmissionpolicybindings")
	err := g.api.Do(ctx, rest.Request{Method: http.MethodGet, Resource: bindings, Name: Policy}, &binding)
	if rest.Code(err) != http.StatusNotFound {
		return Phase(binding.Meta.Annotations[PhaseAnnotation]) == Imported, err
	}
	err = g.api.Do(ctx, rest.Request{Method: http.MethodGet, Resource: rest.Definitions(), Name: crdName}, nil)
	if rest.Code(err) != http.StatusNotFound {
		return false, err
	}
	return true, nil
}

func (g *Gate) syncFile(open bool) error {
	if open {
		return os.WriteFile(g.markFile, nil, 0o600)
	}
	if err := os.Remove(g.markFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
