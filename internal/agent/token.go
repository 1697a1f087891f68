// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"time"

	"github.com/weftnet/weft/internal/agent/status"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

const (
	tokenPoll    = 5 * time.Second
	tokenRefused = "the API server refuses weft-agent's token; delete the agent's pod to get a new one"
)

// trackToken keeps the agent unready while its token is refused, as after its ServiceAccount was recreated.
// The agent can then write neither events nor its node report, so only the kubelet can show the fault.
func (a *Agent) trackToken(ctx context.Context) error {
	refused := false
	for wake.Pause(ctx, tokenPoll) {
		if now := a.confirmRefusal(ctx); now != refused {
			refused = now
			a.ready.Set(status.TokenAccepted, !refused, tokenRefused)
		}
	}
	return nil
}

// confirmRefusal sends a request of its own after a refusal, because an idle agent sends none for minutes.
func (a *Agent) confirmRefusal(ctx context.Context) bool {
	api := a.cluster.API()
	if !api.Refused() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, tokenPoll)
	defer cancel()
	_, _ = api.JSON().Find(ctx, rest.Query{Resource: rest.Pods(), Fields: "spec.nodeName=" + a.cfg.NodeName, MetadataOnly: true}) // Refused has the result
	return api.Refused()
}

// nameRefusal puts the cause into the text of an error, which reaches the user in the kubelet's event.
func (a *Agent) nameRefusal(e *protocol.Error) {
	if a.cluster.API().Refused() && e.Code == uint(cnierr.TryLater) {
		e.Detail.Cause = cause.TokenRefused
		e.Msg += "; " + tokenRefused
	}
}
