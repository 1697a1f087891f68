// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/cni/install"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// helperEnv, set to "VERB DIR", makes the test binary install or uninstall in DIR and exit.
const helperEnv = "INSTALL_TEST_HELPER"

func TestMain(m *testing.M) {
	if verb, dir, ok := strings.Cut(os.Getenv(helperEnv), " "); ok {
		if err := helper(verb, dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(3)
		}
		os.Exit(0)
	}
	os.Exit(kerneltest.Main(m))
}

func helper(verb, dir string) error {
	o := optionsIn(dir)
	if verb == "install" {
		_, err := install.Install(context.Background(), o)
		return err
	}
	o.Force = verb == "force"
	return install.Uninstall(context.Background(), o, os.Stdout)
}

// optionsIn places all of a node's paths under dir.
func optionsIn(dir string) install.Options {
	return install.Options{
		ConfDir:     dir + "/net.d",
		BinDir:      dir + "/bin",
		StateDir:    dir + "/state",
		Source:      dir + "/image/weft-cni",
		AgentSocket: dir + "/agent.sock",
	}
}
