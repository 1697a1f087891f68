// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
)

// adopt records a running sandbox that the runtime attached without Weft. It runs no plugin. Outside
// the runtime's mount namespace it finds no such sandbox.
func (h *handler) adopt(ctx context.Context, req apply.Request) (apply.Response, error) {
	adds, err := multuscache.RuntimeAdds(req.ResultsDir, req.PodUID)
	if err != nil {
		return apply.Response{Outcome: apply.Unsure, Reason: err.Error()}, nil // the reason carries it
	}
	adds = slices.DeleteFunc(adds, func(a multuscache.RuntimeAdd) bool { return netnsAt(a.Sandbox.Netns).id == "" })
	if len(adds) != 1 {
		return apply.Response{Outcome: apply.Unsure, Reason: req.ResultsDir + " does not identify the pod's network namespace"}, nil
	}
	add := adds[0]
	if found, err := multuscache.Load(h.conf.CNIDir, add.Sandbox.ContainerID, add.IfName); err == nil && len(found) > 0 {
		return apply.Response{Outcome: apply.Kept, Reason: "Multus attached the pod"}, nil
	}
	if add.Err != nil {
		return apply.Response{Outcome: apply.Unsure, Reason: add.Err.Error()}, nil // the reason carries it
	}

	if err := h.open(); err != nil {
		return apply.Response{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, h.cleanupTime())
	defer cancel()
	found := h.handlerOf(add.Sandbox)
	defer found.closeNetns()
	return found.recordAdopted(ctx, req.PodUID, add)
}

// recordAdopted records the runtime's ADD of the sandbox, unless it has a record.
func (h *handler) recordAdopted(ctx context.Context, podUID string, add multuscache.RuntimeAdd) (apply.Response, error) {
	rec, _, err := h.acquire(ctx, h.key())
	if err != nil {
		return apply.Response{}, err
	}
	defer rec.Close()
	if len(rec.State().Intents) > 0 {
		return apply.Response{Outcome: apply.Done}, nil
	}

	pod := add.Sandbox.Pod()
	return apply.Response{Outcome: apply.Done}, h.begin(rec.Begin, podUID, record.Body{
		Host:     hostID(),
		ConfName: add.Conf.Name,
		Plugged:  true,
		Adopted:  true,
		Taken:    []json.RawMessage{add.Result},
		Plan:     plan.Plan{PodNamespace: pod.Namespace, PodName: pod.Name, PodUID: podUID, Attachments: []plan.Attachment{add.Attachment.Attachment}},
	})
}
