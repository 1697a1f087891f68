// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"log/slog"

	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/agent/metrics"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/vm/report"
	vmsource "github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
	"github.com/weftnet/weft/vmistatus/podcache"
)

// newVMReporter returns the VMI reporter, or nil if vmi.mode is disabled.
func newVMReporter(a *Agent, log *slog.Logger) *report.Reporter {
	if a.cfg.VMI.Mode == config.VMIDisabled {
		return nil
	}
	var counters *metrics.VMIs
	r := report.New(report.Config{
		Node:              a.cfg.NodeName,
		API:               a.cluster.API(),
		Mode:              report.Mode(a.cfg.VMI.Mode),
		ObservedAddresses: a.cfg.VMI.ObservedAddresses,
		Policy:            vmistatus.Policy(a.cfg.VMI.Policy),
		Cache:             podcache.New(a.cfg.VMI.PodCacheDir),
		Proc:              a.cfg.VMI.ProcDir,
		Pods:              func(uid string) (report.Pod, bool) { return launcherPod(a.cluster, uid) },
		Times:             vmsource.Times{Slow: a.cfg.VMI.PollInterval},
		Written:           func(err error) { counters.Written(err) },
		Event:             a.cluster.Events().Event,
		Log:               log,
	})
	counters = a.metrics.VMIs(r.Counts)
	a.debug.VMIs = r
	a.cluster.NotifyPods(func(ref informers.Ref) { r.PodChanged(ref.UID) })
	return r
}

func launcherPod(cluster *informers.Cluster, uid string) (report.Pod, bool) {
	p, ok := cluster.PodByUID(uid)
	if !ok {
		return report.Pod{}, false
	}
	return report.Pod{
		Namespace:     p.Namespace,
		Name:          p.Name,
		UID:           p.UID,
		NetworkStatus: p.Annotations[plan.StatusAnnotation],
		Ended:         p.Terminal,
		Ending:        p.Deleting,
	}, true
}
