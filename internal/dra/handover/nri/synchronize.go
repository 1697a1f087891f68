// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nri

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/nri/pkg/api"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/wake"
)

// Synchronize reconciles existing sandboxes in the background. Meanwhile they can stop, or a newer
// list can arrive.
func (h hooks) Synchronize(_ context.Context, pods []*api.PodSandbox, _ []*api.Container) ([]*api.ContainerUpdate, error) {
	generation := h.p.beginSync(pods)
	h.p.workers.Go(func() {
		defer h.p.endSync()
		if h.p.cfg.Recovered != nil {
			select {
			case <-h.p.cfg.Recovered:
			case <-h.p.stopping:
				return
			}
		}
		// A pod may also have stopped sandboxes. Serve the running one first.
		pods := slices.Clone(pods)
		slices.SortStableFunc(pods, func(a, b *api.PodSandbox) int { return stopped(a) - stopped(b) })
		h.reconcileAll(generation, pods)
	})
	return nil, nil
}

// reconcileAll retries until every sandbox has its devices. After a reboot, pods can start before
// their VFs exist.
func (h hooks) reconcileAll(generation int, pods []*api.PodSandbox) {
	reported := false
	backoff := wake.Backoff{Min: h.p.cfg.Backoff, Max: maxBackoff}
	for {
		var failed []*api.PodSandbox
		for _, pod := range pods {
			if last, ended := h.p.syncState(generation, pod.GetId()); !last || ended {
				continue
			}
			if done := h.reconcile(generation, pod, reported); !done {
				failed = append(failed, pod)
			}
		}
		pods = failed
		if len(pods) == 0 {
			return
		}
		reported = true
		select {
		case <-time.After(backoff.Next()):
		case <-h.p.stopping:
			return
		}
	}
}

func (p *Plugin) beginSync(pods []*api.PodSandbox) (generation int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.syncing == 0 {
		p.ended = map[string]bool{}
	}
	for _, pod := range pods {
		if !p.ended[pod.GetId()] {
			p.ended[pod.GetId()] = false
		}
	}
	p.generation++
	p.syncing++
	return p.generation
}

func (p *Plugin) endSync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncing--
	if p.syncing == 0 {
		p.ended = nil
	}
}

func (p *Plugin) noteEnd(sandboxID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, listed := p.ended[sandboxID]; listed {
		p.ended[sandboxID] = true
	}
}

// syncState reports whether a list is still the latest and whether the sandbox has stopped since.
func (p *Plugin) syncState(generation int, sandboxID string) (last, ended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return generation == p.generation, p.ended[sandboxID]
}

// stopped returns 1 for a sandbox without a process. This is only a sort hint, because some runtimes
// run sandboxes without one.
func stopped(pod *api.PodSandbox) int {
	if pod.GetPid() == 0 {
		return 1
	}
	return 0
}

// reconcile attaches a running sandbox's devices or detaches a stopped one's. It returns false if a
// retry is needed, and reports the first failure.
func (h hooks) reconcile(generation int, pod *api.PodSandbox, reported bool) (done bool) {
	p := h.p
	s := sandbox(pod)
	if s.Namespace == "" && pod.GetPid() == 0 {
		h.release(pod)
		return true
	}
	s.Yields = true
	_, err := p.cfg.Handover.Attach(p.background, s)
	switch last, ended := p.syncState(generation, s.ID); {
	case ended, errors.Is(err, handover.ErrSandboxGone):
		h.release(pod) // some runtimes list stopped sandboxes with their old namespace path
	case err == nil || !last || errors.Is(err, handover.ErrElsewhere) || errors.Is(err, device.ErrFreed):
	case reported:
		return false
	default:
		p.cfg.Log.Error("pod is running without a claimed device", "pod_namespace", pod.GetNamespace(), "pod", pod.GetName(), "pod_uid", s.PodUID, "error", err)
		p.cfg.OnMissingDevice(pod.GetNamespace(), pod.GetName(), s.PodUID, err)
		return false
	}
	return true
}

func (h hooks) release(pod *api.PodSandbox) {
	p := h.p
	if err := p.cfg.Handover.Detach(p.background, pod.GetId()); err != nil {
		p.cfg.Log.Warn("cannot return the pod's devices to the host; will retry",
			"pod_namespace", pod.GetNamespace(), "pod", pod.GetName(), "sandbox", pod.GetId(), "error", err)
	}
}
