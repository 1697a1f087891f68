// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// newAnswerer returns the request handler. One process serves one ADD, so it reads the directory once
// and every round sees the same objects.
func newAnswerer() func(context.Context, protocol.Request) protocol.Response {
	sources := map[string]planner.Source{}
	open := func(conf *netconf.Conf) (planner.Source, error) {
		if src, ok := sources[conf.Manifests]; ok {
			return src, nil
		}
		src, err := openSource(conf)
		if err == nil {
			sources[conf.Manifests] = src
		}
		return src, err
	}
	return func(ctx context.Context, req protocol.Request) protocol.Response {
		return planner.Handle(ctx, req, open, nil)
	}
}

// openSource reads the configured manifests directory.
func openSource(conf *netconf.Conf) (planner.Source, error) {
	object := "configuration " + conf.Name
	switch {
	case conf.Manifests != "":
		set, err := manifests.Read(conf.Manifests)
		if err != nil {
			return nil, err
		}
		src := manifestSource{set: set}
		if conf.KubeletDirSet || conf.DevicePluginDir != "" { // opt-in: a local kubelet may be unrelated to these pods
			src.checkpointDir = devices.CheckpointDir(conf.KubeletDir, conf.DevicePluginDir)
		}
		return src, nil
	case conf.Kubeconfig != "":
		return nil, cnierr.New(cnierr.Config, object, "kubeconfig", "is read by weft-planner-kube, not by weft-planner")
	}
	return nil, cnierr.New(cnierr.Config, object, "manifests", "is missing; weft-planner requires it")
}

// manifestSource implements planner.Source.
type manifestSource struct {
	set           *manifests.Set
	checkpointDir string
}

func (s manifestSource) Pod(_ context.Context, namespace, name string) (*plan.Pod, error) {
	return s.set.Pod(namespace, name)
}

func (s manifestSource) NAD(_ context.Context, ref plan.NADRef) (plan.NAD, error) {
	return s.set.NAD(ref), nil
}

// Devices reads the kubelet's checkpoint, if one is configured.
func (s manifestSource) Devices(_ context.Context, pod *plan.Pod) (map[string][]string, error) {
	if s.checkpointDir == "" || pod == nil {
		return map[string][]string{}, nil
	}
	return devices.Checkpoint(s.checkpointDir, pod)
}

func (s manifestSource) Warnings() []cnierr.Warning { return s.set.Warnings }
