// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestOnlyAFailedPluginShowsItsLog(t *testing.T) {
	needNamespaces(t, false)
	bin := openDir(t)
	const noisy = "#!/bin/sh\ntest $CNI_COMMAND = ADD || exit 0\necho 'step 3 went wrong' >&2\necho '{\"code\":999,\"msg\":\"no luck\"}'\nexit 1\n"
	must(t, os.WriteFile(filepath.Join(bin, "noisy"), []byte(noisy), 0o755))
	const nad = `---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: net}, spec: {config: '{"cniVersion":"1.0.0","plugins":[
  {"type":"bridge","bridge":"br0","ipam":{"type":"host-local","subnet":"10.9.0.0/24"}},{"type":"sbr"}%s]}'}}
`
	const sbrLog, noPacket = "Configure SBR", "no packet was sent"
	for name, c := range map[string]struct {
		manifests      string
		code           int
		shown, omitted []string
	}{
		"one pod":   {fmt.Sprintf(nad, "") + podYAML("a", "net"), 0, []string{noPacket}, []string{sbrLog}},
		"two pods":  {fmt.Sprintf(nad, "") + podYAML("a", "net") + podYAML("b", "net"), 0, nil, []string{sbrLog, noPacket}},
		"a failure": {fmt.Sprintf(nad, `,{"type":"noisy"}`) + podYAML("a", "net"), 1, []string{"no luck", "plugin noisy: step 3 went wrong"}, []string{sbrLog}},
	} {
		cmd := command(t, false, "sandbox", "run", "-f", manifestDir(t, map[string]string{"a.yaml": c.manifests}))
		cmd.Args[len(cmd.Args)-1] += ":" + bin
		stdout, stderr, code := run(t, cmd)
		for _, text := range slices.Concat(c.shown, c.omitted) {
			if want := slices.Contains(c.shown, text); strings.Contains(stdout+stderr, text) != want || code != c.code {
				t.Errorf("%s: want exit code %d, and %q shown: %t; got %d:\n%s%s", name, c.code, text, want, code, stderr, stdout)
			}
		}
	}
}
