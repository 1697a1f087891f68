// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// installedSRIOV is a directory with static builds of sriovdp, sriov and bond, or "" for the lab's stand-ins.
var installedSRIOV = os.Getenv("SRIOV_PROGRAMS")

// sriovPrograms returns the files that installSRIOV takes.
func (r *pluginRig) sriovPrograms() map[string]string {
	r.t.Helper()
	if installedSRIOV == "" {
		module := filepath.Join(r.cp.Root(), "test/lab")
		return map[string]string{
			"sriovdp": r.compile("sriovdp", module, "build", "./deviceplugin"),
			"sriov":   r.compile("sriov", module, "build", "./sriovcni"),
			"bond":    r.compile("bond", r.cp.Root(), "test", "-c", "-vet=off", "./test/machine"),
		}
	}
	files := map[string]string{"pci.ids": "/usr/share/misc/pci.ids"} // the device plugin's image has this database
	for _, name := range []string{"sriovdp", "sriov", "bond"} {
		files[name] = filepath.Join(installedSRIOV, name)
	}
	for _, file := range files {
		if !exists(file) {
			r.t.Fatalf("SRIOV_PROGRAMS needs %s; see test/lab/README.md", file)
		}
	}
	return files
}

// compile builds a static program with a go command, and returns its path.
func (r *pluginRig) compile(name, module, verb string, args ...string) string {
	r.t.Helper()
	program := filepath.Join(r.t.TempDir(), name)
	cmd := exec.CommandContext(r.t.Context(), "go", append([]string{verb, "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", program}, args...)...)
	cmd.Dir = module
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return program
}

func (r *pluginRig) installSRIOV(files map[string]string) {
	r.t.Helper()
	r.vm.install("sriov", files)
	r.write("/opt/cni/bin/bond", "#!/bin/sh\nWEFT_TEST_BOND=1 exec /opt/sriov/bond\n") // only the stand-in reads the variable
	r.vm.on(`set -e; chmod 755 /opt/cni/bin/bond; ln -s /opt/sriov/sriov /opt/cni/bin
		mkdir -p /usr/share/misc; ln -s /opt/sriov/pci.ids /usr/share/misc`)
}

// offer starts or restarts the device plugin of a resource, and waits until the node has its devices.
func (r *pluginRig) offer(resource pluginResource, devices ...string) {
	r.t.Helper()
	name := "intel.com/" + resource.ResourceName
	files := "/tmp/" + resource.ResourceName
	args := name + " " + strings.Join(devices, " ")
	if installedSRIOV != "" {
		r.write(files+".json", fmt.Sprintf(`{"resourceList":[{"resourceName":%q,"selectors":[{"pciAddresses":%s}]}]}`, resource.ResourceName, r.json(devices)))
		args = "-logtostderr -config-file " + files + ".json"
	}
	r.vm.on(fmt.Sprintf(`if pid=$(cat %s.pid); then kill $pid; while test -e /proc/$pid/exe; do sleep 1; done; fi
		setsid /opt/sriov/sriovdp %s >>/share/log/%s/%s.log 2>&1 &
		echo $! >%[1]s.pid`, files, args, exampleNode, resource.ResourceName))
	r.prints("kubectl describe node "+exampleNode+" | sed -n /^Allocatable/,/^System/p | grep intel.com", fmt.Sprintf("%s: %d", name, len(devices)))
}
