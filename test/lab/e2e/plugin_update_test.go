// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// An upgrade replaces Weft's older macvlan while pods start and stop with it, and keeps the node's own vrf.
func TestPluginUpdate(t *testing.T) {
	needs(t, muchTime)
	base := newRig(t)
	r := &manualRig{rig: base, sh: lab.NewShell(t, base.ns)}
	r.withoutManifests()
	r.uninstallAtEnd()
	r.run(installChart + "'referencePlugins.names={macvlan,vrf}'")
	current := r.mountImage()
	r.shell(fmt.Sprintf(`set -e; old=$(mktemp -d); cp %s/weft-agent %[1]s/weft-cni %[1]s/macvlan $old; echo older >>$old/macvlan
		rm /opt/cni/bin/macvlan; echo {} >$old/agent.yaml; $old/weft-agent install --config $old/agent.yaml --plugins macvlan
		cmp $old/macvlan /opt/cni/bin/macvlan; rm -r $old; echo foreign >>/opt/cni/bin/vrf`, current))
	r.nad("data", dataConfig)
	r.create("server", "data")
	r.create("client", "data")
	server := r.running("server")
	address := r.address(server, "net1", "10.56.0.")
	connection := r.openTCP(netns(r.pid(r.running("client"))), netns(r.pid(server)), address)

	// No moment may lack a whole, executable plugin.
	called := make(chan error, 1)
	go func() {
		_, err := r.node.Exec(t.Context(), "sh", "-ec", "until cmp -s $0 $1; do CNI_COMMAND=VERSION $1 >/dev/null; done", current+"/macvlan", "/opt/cni/bin/macvlan")
		called <- err
	}()
	r.run("helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --set referencePlugins.enabled=true")
	pods := 0
	r.wait("the plugin to be updated", func() error {
		updated := len(called) > 0 // one more pod follows the update
		pods++
		name := fmt.Sprint("pod", pods)
		r.create(name, "data", withGracePeriod)
		r.running(name)
		r.exec(name, "ping", "-c1", "-W5", address)
		r.remove(name)
		succeeds(t, connection.exchange())
		if !updated {
			return errors.New("the node has the older one")
		}
		return nil
	})
	succeeds(t, <-called)
	r.step("%d pods started and stopped during the update", pods)
	has(t, r.initLog(), "updated macvlan", "keeping vrf")
	has(t, r.shell("tail -c 8 /opt/cni/bin/vrf"), "foreign")
	r.remove("server", "client")
	if warnings := r.kubectl("get", "events", "--field-selector=type=Warning"); strings.Contains(warnings, "macvlan") || strings.Contains(warnings, "FailedKillPod") {
		t.Errorf("want no failure of the plugin, got:\n%s", warnings)
	}
}
