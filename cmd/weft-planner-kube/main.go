// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command weft-planner-kube plans attachments from an API server, without an agent. weft-cni starts it
// when the configuration has a kubeconfig. It is separate from weft-planner because linking HTTP and
// TLS slows process startup.
package main

import (
	"context"
	"os"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/apiserver"
	"github.com/weftnet/weft/internal/cni/planner/report"
	"github.com/weftnet/weft/internal/cni/planner/stdio"
	"github.com/weftnet/weft/internal/cni/protocol"
)

const usage = `weft-planner-kube plans pod networks for weft-cni from an API server.

weft-cni runs it from binDir or CNI_PATH when the CNI configuration sets
"kubeconfig" and no agent is listening. For example:

  {
    "cniVersion": "1.1.0", "name": "weft", "type": "weft-cni",
    "kubeconfig": "/etc/cni/net.d/weft.d/weft.kubeconfig",
    "delegates": [{"cniVersion": "1.0.0", "name": "pods", "type": "bridge",
                   "ipam": {"type": "host-local", "subnet": "10.1.0.0/24"}}]
  }

Supported kubeconfig fields: server, certificate-authority(-data),
tls-server-name, insecure-skip-tls-verify; token, tokenFile,
client-certificate(-data) with client-key(-data). Other fields are rejected.
Required RBAC permissions: get pods, patch pods/status, create events,
get network-attachment-definitions.k8s.cni.cncf.io; for networks that use DRA
devices, get resourceclaims and list resourceslices of resource.k8s.io; for the
MAC addresses of KubeVirt VMs, list namespaces.

See weft-planner --help for the protocol on stdin and stdout.

Flags:
  --help     show this text
  --version  show the version
`

func main() {
	s := &sources{byFile: map[string]*apiserver.Source{}}
	p := stdio.Program{Name: "weft-planner-kube", Usage: usage}
	code := p.Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr, s.answer)
	s.close()
	os.Exit(code)
}

// sources caches a Source per kubeconfig, so that the requests of one ADD read each object once.
type sources struct{ byFile map[string]*apiserver.Source }

func (s *sources) answer(ctx context.Context, req protocol.Request) protocol.Response {
	open := func(conf *netconf.Conf) (planner.Source, error) { return s.open(ctx, conf) }
	return planner.Handle(ctx, req, open, report.Answer)
}

func (s *sources) open(ctx context.Context, conf *netconf.Conf) (planner.Source, error) {
	if conf.Kubeconfig == "" {
		return nil, cnierr.New(cnierr.Config, "configuration "+conf.Name, "kubeconfig", "is missing; weft-planner-kube requires it")
	}
	if src, ok := s.byFile[conf.Kubeconfig]; ok {
		return src, nil
	}
	src, err := apiserver.Open(ctx, conf.Kubeconfig, devices.CheckpointDir(conf.KubeletDir, conf.DevicePluginDir))
	if err != nil {
		return nil, err
	}
	s.byFile[conf.Kubeconfig] = src
	return src, nil
}

func (s *sources) close() {
	for _, src := range s.byFile {
		src.Close()
	}
}
