// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package soak_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/types"
)

const (
	maxCyclesPerPod = 20
	largePodOneIn   = 16
)

// worker acts as the container runtime for one pod after another.
type worker struct {
	*rig
	round  round
	random *rand.Rand
	name   string
}

func (w *worker) done() bool {
	return w.count.cycles.Load() >= w.round.to && w.count.kills() >= w.round.to/cyclesPerKill
}

func (w *worker) run(ctx context.Context) error {
	for !w.done() {
		name := w.name
		kind := small
		if w.random.IntN(2) == 0 { // otherwise the name returns, as in a StatefulSet
			name += fmt.Sprint("-", w.random.Uint32())
		}
		if w.random.IntN(largePodOneIn) == 0 {
			kind = large
		}
		s, err := w.newSandbox(ctx, name, kind)
		if err != nil {
			return err
		}
		for left := 1 + w.random.IntN(maxCyclesPerPod); left > 0 && !w.done(); left-- {
			if err := w.cycle(ctx, s); err != nil {
				return fmt.Errorf("pod %s, sandbox %s: %w", name, s.ID, err)
			}
		}
		if err := w.removeSandbox(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// cycle runs an ADD that succeeds or is killed, and its DEL. Only a fault of the agent or the API
// connection excuses a failed ADD, and nothing excuses a failed DEL.
func (w *worker) cycle(ctx context.Context, s *sandbox) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		s.ID = fmt.Sprintf("%016x%048x", w.random.Uint64(), 0)
		errAdd := w.call(ctx, s, add, w.killDelay(add, s))
		killed := errors.Is(errAdd, errKilled)
		reported, ok := errors.AsType[*types.Error](errAdd)
		refused := ok && reported.Code == types.ErrTryAgainLater && (w.round.killsAgent || w.round.outages)
		if killed {
			w.count.addKills.Add(1)
		} else if errAdd != nil && !refused {
			return errAdd
		}
		if err := w.detach(ctx, s, killed); err != nil {
			return err
		}
		if !refused {
			w.count.cycles.Add(1)
			return nil
		}
		w.count.refused.Add(1)
		if pause(ctx, 500*time.Millisecond) != nil {
			return errAdd
		}
	}
}

// detach repeats DEL until it is not killed, and checks that the namespace is empty.
func (w *worker) detach(ctx context.Context, s *sandbox, addKilled bool) error {
	for {
		err := w.call(ctx, s, del, w.killDelay(del, s))
		if err == nil {
			return w.empty(s, addKilled)
		}
		if !errors.Is(err, errKilled) {
			return err
		}
		w.count.delKills.Add(1)
	}
}

// empty checks that a namespace has no links. It allows one exception: macvlan creates its link under a
// random name and then renames it. If it is stopped in between, no DEL can find that link, which has no
// address and disappears with the namespace.
func (r *rig) empty(s *sandbox, addKilled bool) error {
	names, err := podLinks(s.netlink)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !addKilled || !strings.HasPrefix(name, "veth") || len(s.held) > 0 {
			return fmt.Errorf("%w: %v with the addresses %v", errLink, names, s.held)
		}
		link, err := s.netlink.LinkByName(name)
		if err != nil {
			return err
		}
		if err := s.netlink.LinkDel(link); err != nil {
			return err
		}
		r.count.temporaryLinks.Add(1)
	}
	return nil
}

// killDelay picks a random moment of every other call while there are too few kills. A kill that comes
// too late is thus made up for.
func (w *worker) killDelay(v verb, s *sandbox) time.Duration {
	spare := w.random.IntN(2) == 0
	fraction := w.random.Float64()
	last, known := w.durations.Load(callKind{v, s.workload})
	if spare || !known || w.count.kills() > w.count.cycles.Load()/cyclesPerKill {
		return never
	}
	return time.Duration(fraction * float64(last.(time.Duration)))
}
