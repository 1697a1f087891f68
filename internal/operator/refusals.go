// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package operator

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/events"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

// reportRefusals raises an event on the operator's Deployment for each kind of write that stays refused. Standbys do
// so too, because the refused write can be that of the election.
func (o *Operator) reportRefusals(ctx context.Context) error {
	api, err := client.New(o.conn)
	if err != nil {
		return err
	}
	recorder := events.NewRecorder("", api.JSON().CreateEvent, o.log)
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // or the wait would hide a panic
	sending.Go(func() { recorder.Run(ctx) })

	deployment := rest.Reference{APIVersion: "apps/v1", Kind: "Deployment", Namespace: o.cfg.Namespace, Name: leaseName}
	for wake.Pause(ctx, 5*time.Second) {
		for _, text := range o.refusals.Lasting() {
			recorder.Record(rest.Event{About: deployment, Type: corev1.EventTypeWarning, Reason: client.ReasonRefused, Message: text})
		}
	}
	return nil
}
