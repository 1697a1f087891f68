// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command weft-planner plans attachments from a directory of manifests, without an agent or API
// server. weft-cni starts it and speaks the planner protocol on its stdin and stdout.
//
// It links no HTTP client, so it starts faster than weft-planner-kube.
package main

import (
	"context"
	"os"

	"github.com/weftnet/weft/internal/cni/planner/stdio"
)

const usage = `weft-planner plans pod networks for weft-cni from a directory of manifests.

weft-cni runs it from binDir or CNI_PATH when the CNI configuration sets
"manifests" to a directory of Pods and NetworkAttachmentDefinitions.
For example:

  {
    "cniVersion": "1.1.0", "name": "weft", "type": "weft-cni",
    "manifests": "/etc/weft/manifests",
    "delegates": [{"cniVersion": "1.0.0", "name": "pods", "type": "bridge",
                   "ipam": {"type": "host-local", "subnet": "10.1.0.0/24"}}]
  }

It reads requests from stdin and writes responses to stdout. Each message is a
four-byte big-endian length followed by JSON. To send one from a shell:

  req='{"version":1,"requestID":"1","verb":"plan","plan":{"conf":"'$(base64 -w0 weft.conf)'",
    "sandbox":{"containerID":"c1","ifName":"eth0","netns":"/run/netns/c1",
               "args":"K8S_POD_NAMESPACE=default;K8S_POD_NAME=web"}}}'
  printf "$(printf '\\x%02x' 0 0 $((${#req}/256)) $((${#req}%256)))%s" "$req" | weft-planner | tail -c +5

Flags:
  --help     show this text
  --version  show the version
`

func main() {
	p := stdio.Program{Name: "weft-planner", Usage: usage}
	os.Exit(p.Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr, newAnswerer()))
}
