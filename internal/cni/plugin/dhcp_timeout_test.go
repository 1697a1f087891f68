// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"testing"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

func TestOnlyATimeoutOfTheDHCPPluginBlamesTheServer(t *testing.T) {
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	a := &plan.Attachment{Conf: netconf.Network{Plugins: []netconf.Plugin{{IPAM: "dhcp"}, {}}}}
	for failure, want := range map[*delegate.Error]cause.ID{
		{Err: context.DeadlineExceeded}:           cause.DHCPFailed,
		{Err: context.DeadlineExceeded, Index: 1}: "",
		{Err: errors.New("signal: killed")}:       "",
	} {
		failure.Code = uint(cnierr.Delegate)
		err := timeoutError(expired, nameIPAM(a, failure))
		if got := cause.Of(err).Cause; got != want || cniError("ADD", err).Code != uint(cnierr.TryLater) {
			t.Errorf("%v: got the cause %q, want %q with code 11", err, got, want)
		}
	}
}
