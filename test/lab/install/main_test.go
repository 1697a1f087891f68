// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package install_test runs the manual's commands for installation, upgrade and removal, with Helm 3
// and 4. Each test starts a cluster that has never had Weft. ".ci/full install" provides skopeo,
// docker-registry and HELM3, the path of Helm 3.
package install_test

import (
	"os"
	"testing"
	"time"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/box"
)

// limit allows for a heavily loaded host.
const limit = 4 * time.Minute

func TestMain(m *testing.M) {
	box.Init()
	if err := os.Chdir("../../.."); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startCluster(t *testing.T, nodes int, apiServerArgs ...string) *lab.ControlPlane {
	t.Helper()
	options := lab.OptionsFromEnv()
	options.APIServerArgs = append(options.APIServerArgs, apiServerArgs...)
	cp, err := lab.Up(t.Context(), options, nodes)
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			check(t, cp.StopKeepingLogs())
		} else {
			check(t, cp.Stop())
		}
	})
	return cp
}

// withEachHelm runs a subtest with a new cluster for each major version of Helm.
func withEachHelm(t *testing.T, nodes int, test func(*terminal)) {
	t.Helper()
	for _, version := range []string{"v3", "v4"} {
		t.Run("Helm "+version, func(t *testing.T) {
			term := newTerminal(t, nodes)
			if version == "v3" {
				if os.Getenv("HELM3") == "" {
					t.Fatal("set HELM3 to the path of Helm 3, or run .ci/full install")
				}
				term.addProgram("helm", os.Getenv("HELM3"))
			}
			term.wantOutput("helm version --short", version+".")
			test(term)
		})
	}
}
