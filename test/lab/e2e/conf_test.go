// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

// The runtime's CNI config directory and the agent's files in it.
const (
	confDir       = "/etc/cni/net.d"
	publishedConf = confDir + "/00-weft.conflist"
)

// While the primary config is broken or missing, the published conflist is unchanged and the node is
// NotReady, as it would be without Weft. Pods keep running and can be deleted. Pending pods start once
// it is restored.
func TestPrimaryConf(t *testing.T) {
	if lab.OptionsFromEnv().Containerd == build.Containerd17 {
		t.Skip("containerd 1.7 does not call STATUS, so the node stays Ready")
	}
	r := newRig(t)
	r.bridgeNAD("bridge", "conf0", "10.86.0.0/24")
	good, published := r.file(lab.PrimaryConf), r.file(publishedConf)
	restore := func() { r.write(lab.PrimaryConf, good) }
	t.Cleanup(restore)

	for _, c := range []struct{ name, script string }{
		{"truncated", ": > " + lab.PrimaryConf},
		{"removed", "rm " + lab.PrimaryConf},
	} {
		r.create(c.name+"-before", "bridge")
		r.create(c.name+"-stays", "bridge")
		stays := r.running(c.name+"-before", c.name+"-stays")
		r.step("the primary conf is %s", c.name)
		r.shell(c.script)
		r.nodeReady(false)
		r.step("the node is NotReady")
		r.create(c.name+"-waits", "bridge")
		r.remove(c.name + "-before")
		r.wait("the deleted pod to be cleaned up", func() error { return r.leftovers(stays) })
		r.hasNetworks(stays, 1)
		if now := r.file(publishedConf); now != published {
			t.Errorf("with the primary config %s, the conflist changed to %s", c.name, now)
		}
		r.step("the primary conf is back")
		restore()
		r.nodeReady(true)
		r.hasNetworks(r.running(c.name+"-waits"), 1)
		if now := r.file(publishedConf); now != published {
			t.Errorf("with the primary config restored, the conflist changed to %s", now)
		}
		r.remove(c.name+"-waits", c.name+"-stays")
	}
}

// A change to the primary config is republished and applies to new pods.
func TestPrimaryConfChanged(t *testing.T) {
	r := newRig(t)
	r.bridgeNAD("bridge", "conf1", "10.87.0.0/24")
	good := r.file(lab.PrimaryConf)
	t.Cleanup(func() {
		r.write(lab.PrimaryConf, good)
		r.wait("the original conflist", func() error { return r.published(`"mtu":1380`, false) })
	})
	var conf map[string]any
	if err := json.Unmarshal([]byte(good), &conf); err != nil {
		t.Fatal(err)
	}
	conf["plugins"].([]any)[0].(map[string]any)["mtu"] = 1380
	changed, err := json.Marshal(conf)
	if err != nil {
		t.Fatal(err)
	}
	r.write(lab.PrimaryConf, string(changed))
	r.wait("the changed conf", func() error { return r.published(`"mtu":1380`, true) })
	r.create("pod", "bridge")
	pod := r.running("pod")
	r.hasNetworks(pod, 1)
	if mtu := r.links(pod)["eth0"].MTU; mtu != 1380 {
		t.Errorf("MTU of eth0 = %d, want 1380", mtu)
	}
	r.remove("pod")
}

// If another tool renames, removes or corrupts the conflist, the agent restores it and counts that.
func TestConflistRestored(t *testing.T) {
	r := newRig(t)
	r.bridgeNAD("bridge", "conf2", "10.88.0.0/24")
	published := r.file(publishedConf)
	const counter = "weft_conf_restored_total"
	before := r.metrics()[counter]
	renamed := publishedConf + ".cilium_bak"
	t.Cleanup(func() { r.node.Exec(r.ctx(), "rm", "-f", renamed) })

	for n, c := range []struct{ name, script string }{
		{"renamed", fmt.Sprintf("mv %s %s", publishedConf, renamed)},
		{"removed", "rm " + publishedConf},
		{"overwritten", "echo '{' > " + publishedConf},
	} {
		r.step("the conflist is %s", c.name)
		r.shell(c.script)
		r.wait("the conflist to be restored", func() error {
			now, err := r.node.Exec(t.Context(), "cat", publishedConf)
			if err != nil {
				return err
			}
			if now != published {
				return fmt.Errorf("got %q", now)
			}
			return nil
		})
		r.wait("the counter to increase", func() error {
			if got := r.metrics()[counter] - before; got != float64(n+1) {
				return fmt.Errorf("%s grew by %v, want %d", counter, got, n+1)
			}
			return nil
		})

		// The runtime reloads the directory on every change.
		r.nodeReady(true)
		name := "after-" + c.name
		r.create(name, "bridge")
		r.hasNetworks(r.running(name), 1)
		r.remove(name)
	}

	if got := strings.Fields(r.shell("ls -A " + confDir)); len(got) != 3 {
		t.Errorf("%s contains %q, want the primary config, the conflist and its renamed copy", confDir, got)
	}
}

// write atomically replaces a file on the node.
func (r *rig) write(path, content string) {
	r.t.Helper()
	script := fmt.Sprintf("printf %%s \"$1\" > %[1]s.new && mv %[1]s.new %[1]s", path)
	if _, err := r.node.Exec(r.ctx(), "sh", "-c", script, "sh", content); err != nil {
		r.t.Fatal(err)
	}
}

// published returns nil if the presence of text in the conflist matches want.
func (r *rig) published(text string, want bool) error {
	now, err := r.node.Exec(r.ctx(), "cat", publishedConf)
	if err != nil {
		return err
	}
	if strings.Contains(now, text) != want {
		return fmt.Errorf("got %s", now)
	}
	return nil
}

// nodeReady waits until the node's Ready condition equals want.
func (r *rig) nodeReady(want bool) {
	r.t.Helper()
	r.wait(fmt.Sprintf("the node's condition Ready to be %v", want), func() error {
		ready, message, err := r.ready(r.ctx())
		if err == nil && ready != want {
			err = errors.New("the kubelet reports: " + message)
		}
		return err
	})
}
