// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

const stateDir = "/var/lib/weft"

func (r *rig) awaitOnlyRecordsOfThisBoot() {
	r.wait("the cleanup of the earlier boot", func() error {
		if old := r.shell("grep -sL $(cat /proc/sys/kernel/random/boot_id) " + weftRecords + "/*.jsonl || :"); old != "" {
			return errors.New(old)
		}
		return nil
	})
}

// awaitQuietDoctor waits until doctor --cluster reports no fault, and only warnings that contain the expected text.
func (r *rig) awaitQuietDoctor(expected ...string) {
	cli := lab.Program(r.t, "weft")
	r.wait("doctor to find nothing", func() error {
		out, err := exec.CommandContext(r.t.Context(), cli, "doctor", "--cluster", "--kubeconfig="+r.cp.Kubeconfig).Output()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		for line := range strings.Lines(string(out)) {
			isExpected := slices.ContainsFunc(expected, func(text string) bool { return strings.Contains(line, text) })
			if strings.HasPrefix(line, "warn") && !isExpected {
				return errors.New(line)
			}
		}
		return nil
	})
}

func TestResetOfAMachine(t *testing.T) {
	needs(t, vmNode)
	r := newRig(t)
	r.installChart("--set=ipam.enabled=true,operator.replicas=1,operator.webhook.enabled=false", `--set=operator.nodeSelector.kubernetes\.io/hostname=`+r.node.Name)
	vm, err := r.cp.StartMachine(t.Context(), exampleNode, "macvlan")
	r.withMachine(vm, err)
	r.wait("Weft's conflist on the VM", func() error { return r.at(vm).published("weft-cni", true) })

	r.nad("lan", `{"cniVersion":"1.0.0","plugins":[{"type":"macvlan","ipam":{"type":"weft-ipam","range":"10.83.0.0/24","order":"random","sticky":true}},{"type":"sbr","table":100}]}`)
	lab.Apply(t, statefulSet("db", "lan", vm.Name), "--namespace="+r.ns)
	r.at(vm).create("plain", "lan")
	r.create("client", "lan")
	r.running("client", "plain", "db-0")
	sticky, _, _ := strings.Cut(r.kubectl("get", "ipamclaim", "db-0.net1", "--output=jsonpath={.status.ips[0]}"), "/")
	r.exec("client", "ping", "-c1", "-W20", sticky)

	for _, lost := range [][]string{nil, {stateDir}} {
		r.must(vm.Reboot(t.Context(), lost...))
		r.step("the VM has rebooted, and lost %s", lost)

		for _, from := range []string{"client", "plain"} {
			r.wait(from+" to reach the sticky address", func() error {
				_, err := r.cp.Kubectl(t.Context(), "", "--namespace="+r.ns, "exec", from, "--", "ping", "-c1", "-W2", sticky)
				return err
			})
		}
		r.wait("one lease for each pod", func() error {
			holders := strings.Fields(r.kubectl("get", "addressleases", "--output=jsonpath={..holders[*].pod.name}"))
			if slices.Sort(holders); !slices.Equal(holders, []string{"client", "db-0", "plain"}) {
				return fmt.Errorf("the holders are %s", holders)
			}
			return nil
		})
		r.at(vm).awaitOnlyRecordsOfThisBoot()
		r.awaitQuietDoctor()
	}

	r.kubectl("delete", "statefulset,pods", "--all")
	r.kubectl("wait", "--for=delete", "addressleases", "--all", "--timeout=3m")
}
