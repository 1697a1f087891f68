// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestPermissionsMatchManifests(t *testing.T) {
	b, err := os.ReadFile("../../../deploy/rbac.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for d := yaml.NewDecoder(bytes.NewReader(b)); ; {
		var role struct {
			Metadata struct{ Name string }
			Rules    []struct {
				Groups    []string `yaml:"apiGroups"`
				Resources []string
				Verbs     []string
			}
		}
		if d.Decode(&role) != nil {
			break
		}
		if role.Metadata.Name != "weft-agent" {
			continue
		}
		for _, rule := range role.Rules {
			for _, resource := range rule.Resources {
				for _, verb := range rule.Verbs {
					want = append(want, strings.TrimSuffix(verb+" "+resource+"."+rule.Groups[0], "."))
				}
			}
		}
	}

	var got []string
	for _, a := range agentPermissions() {
		got = append(got, a.String())
	}

	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("doctor checks\n%q, the manifests grant\n%q", got, want)
	}
}

func TestCheckTextIsOneLine(t *testing.T) {
	c := NewReport()
	c.OK(checks.Conf, "first\nsecond\tthird\x1b[31m")
	var b strings.Builder
	if err := c.WriteTable(&b); err != nil || !strings.Contains(b.String(), "first second third") || strings.Contains(b.String(), "\x1b") {
		t.Errorf("WriteTable = %q, %v", b.String(), err)
	}
}

func TestIsNode(t *testing.T) {
	h := &doctortest.Host{T: t, Dir: t.TempDir()}
	if h.Write("etc/cni/net.d/87-podman.conflist", doctortest.PrimaryConf); IsNode(h.Dir) {
		t.Error("a workstation with Podman counts as a node")
	}
	if h.Write("var/lib/kubelet/config.yaml", ""); !IsNode(h.Dir) {
		t.Error("a host with a kubelet does not count as a node")
	}
}
