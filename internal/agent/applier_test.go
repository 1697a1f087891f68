// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// installPlugin puts weft-cni into cni.binDir.
func (r *rig) installPlugin() {
	r.t.Helper()
	dir := r.config["cni"].(map[string]any)["binDir"].(string)
	if err := os.Symlink(filepath.Join(r.weft, "weft-cni"), filepath.Join(dir, "weft-cni")); err != nil {
		r.t.Fatal(err)
	}
}

// The agent cleans up a record from a previous boot once the runtime has called Weft in this boot.
// Running pods are left alone.
func TestOrphansAfterAReboot(t *testing.T) {
	r := newRig(t)
	r.installPlugin()
	r.server.Apply(r.pod("old", "neta"))
	r.server.Apply(r.pod("new", "neta"))

	r.startReady()
	r.add("old", "neta")
	r.add("new", "neta")
	r.stop()
	r.calls()

	store, err := journal.Open(filepath.Join(r.dir, "state", "attachments"), record.Kind)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(t.Context(), "cid-old-eth0")
	if err != nil {
		t.Fatal(err)
	}
	in := rec.State().Intents[0]
	in.Boot = "another"
	if err := rec.Begin(in); err != nil {
		t.Fatal(err)
	}
	if err := rec.Close(); err != nil {
		t.Fatal(err)
	}

	// With cleanup disabled the record stays, while hot-plug, which starts later, works.
	r.set("orphanCleanup", false)
	r.startReady()
	r.server.Annotate("default", "new", networksKey, "neta,neta")
	r.await("the network is attached", func() bool { return len(r.status("new")) == 3 })
	r.awaitMetric(`weft_hotplug_total{outcome="done"}`)
	r.stop()
	if got := r.calls(); !slices.Equal(got, []string{"pb ADD net2"}) {
		t.Errorf("delegate calls with cleanup disabled: %v", got)
	}

	r.set("orphanCleanup", true)
	r.set("hotPlug", false)
	r.startReady()
	r.await("the old sandbox is undone", func() bool {
		_, err := os.Stat(store.Path("cid-old-eth0"))
		return os.IsNotExist(err)
	})
	if got := r.calls(); !slices.Equal(got, []string{"pb DEL net1", "pa DEL eth0"}) {
		t.Errorf("delegates were called %v", got)
	}
	if code, out := r.cni("CHECK", "new", nil); code != 0 {
		t.Errorf("CHECK of the pod that runs: %d: %s", code, out)
	}
}

// A running pod and its network-status follow the annotation. An invalid annotation changes nothing.
func TestHotPlug(t *testing.T) {
	r := newRig(t)
	r.installPlugin()
	r.server.Apply(r.nad("netb", r.delegate("pc", "10.3.0.7/24", "cniVersion", "1.0.0")))
	r.server.Apply(r.pod("p", "neta"))
	r.startReady()
	r.add("p", "neta")
	r.calls()

	wants := func(networks string, calls []string, status ...string) {
		t.Helper()
		r.server.Apply(r.pod("p", networks))
		r.await("network-status follows "+networks, func() bool { return slices.Equal(r.status("p"), status) })
		// The status drops a network before its delegate is called.
		var got []string
		r.await("delegates are called for "+networks, func() bool { got = append(got, r.calls()...); return len(got) >= len(calls) })
		if !slices.Equal(got, calls) {
			t.Errorf("%q: delegates were called %v, want %v", networks, got, calls)
		}
	}

	eth0, net1 := "primary eth0 10.1.0.5", "default/neta net1 10.2.0.7"
	wants("neta,netb", []string{"pc ADD net2"}, eth0, net1, "default/netb net2 10.3.0.7")
	r.awaitEvent("Normal AddedInterface Add net2 [10.3.0.7/24] from default/netb")
	wants("netb", []string{"pb DEL net1"}, eth0, "default/netb net2 10.3.0.7")

	r.server.Apply(r.pod("p", "netb,none"))
	r.await("the failure is reported", func() bool {
		_, text := r.get("/metrics")
		return strings.Contains(text, `weft_hotplug_total{outcome="failed"} 1`)
	})
	if got := r.calls(); len(got) > 0 {
		t.Errorf("for a network that is not there delegates were called %v", got)
	}

	wants("", []string{"pc DEL net2"}, eth0)

	r.del("p")
	r.wantClean()
}

// A hot-plug that is interrupted by shutdown, while a report is still being drained, causes no failure
// event. The next agent retries it.
func TestHotPlugWhileTheAgentEnds(t *testing.T) {
	r := newRig(t)
	cni := r.config["cni"].(map[string]any)
	cni["statusTimeout"] = "2s"
	ordered, goOn := filepath.Join(r.dir, "ordered"), filepath.Join(r.dir, "goOn")
	script := filepath.Join(cni["binDir"].(string), "weft-cni")
	r.write(script, "#!/bin/sh\ntouch "+ordered+"\nwhile ! test -e "+goOn+"; do sleep 0.01; done\nexec "+filepath.Join(r.weft, "weft-cni")+" \"$@\"\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}

	r.server.Apply(r.pod("p", "neta") + "\n---\n" + r.pod("other", "neta"))
	r.startReady()
	r.add("p", "neta")

	r.server.Inject(kubetest.Fault{Verb: "patch", Name: "other", Hang: true})
	r.server.Apply(r.pod("p", ""))
	there := func(path string) func() bool {
		return func() bool { _, err := os.Stat(path); return err == nil }
	}
	r.await("weft-cni apply starts", there(ordered))
	other := r.call("ADD", "other", podAnnotations("neta"))
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	r.await("the other pod is reported", func() bool { return slices.Contains(r.requests(), "patch pods other status") })

	if err := r.agent.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	r.await("the planner socket is closed", func() bool { return !there(filepath.Join(r.dir, "run", "agent.sock"))() })
	r.write(goOn, "")

	if other.Wait() == nil {
		t.Error("the pod started without network-status")
	}
	err := <-r.agent.ended
	if r.agent.ended <- err; err != nil {
		t.Errorf("the agent ended with %v", err)
	}
	for _, e := range r.server.Events("default") {
		if e.Pod == "p" && e.Reason != "AddedInterface" {
			t.Errorf("unexpected event %+v", e)
		}
	}
}

func TestHotPlugDisabled(t *testing.T) {
	r := newRig(t)
	r.installPlugin()
	r.set("hotPlug", false)
	r.server.Apply(r.pod("p", "neta"))
	r.startReady()
	r.add("p", "neta")
	r.calls()
	r.server.Annotate("default", "p", networksKey, "")
	r.awaitEvent("Warning HotPlugDisabled ")
	if got := r.calls(); len(got) > 0 {
		t.Errorf("delegate calls: %v", got)
	}
}

// When its annotation is emptied, a virt-launcher keeps PCI devices only. Other pods keep nothing.
func TestLauncherKeepsPCIDevice(t *testing.T) {
	for label, want := range map[string][]string{"virt-launcher": {"pc DEL net2"}, "other": {"pc DEL net2", "pc DEL net1"}} {
		t.Run(label, func(t *testing.T) {
			r := newRig(t)
			r.installPlugin()
			r.set("devicePluginDir", r.dir)
			r.write(filepath.Join(r.dir, "kubelet_internal_checkpoint"), `{"Data":{"PodDeviceEntries":[
				{"PodUID":"uid-p","ContainerName":"c","ResourceName":"ex.com/vf","DeviceIDs":{"0":["0000:65:00.2"]}},
				{"PodUID":"uid-p","ContainerName":"c","ResourceName":"ex.com/tap","DeviceIDs":{"0":["tap0"]}}]}}`)
			for _, name := range []string{"vf", "tap"} {
				r.server.Apply(r.deviceNAD(name))
			}
			r.server.Apply(strings.Replace(r.pod("p", "vf,tap"), `"uid":`, `"labels":{"kubevirt.io":"`+label+`"},"uid":`, 1))

			r.startReady()
			r.add("p", "vf,tap")
			r.calls()

			r.server.Annotate("default", "p", networksKey, "")
			r.awaitMetric(`weft_hotplug_total{outcome="done"}`)
			if got := r.calls(); !slices.Equal(got, want) {
				t.Fatalf("delegate calls %v, want %v", got, want)
			}
			r.await("network-status lists the remaining networks", func() bool { return len(r.status("p")) == 3-len(want) })

			if label == "virt-launcher" {
				r.server.Annotate("default", "p", networksKey, "vf@other")
				r.awaitEvent("network default/vf: needs interface net1 or PCI device 0000:65:00.2")
				// The guest keeps net1 although its network changed, and that delays no other interface.
				r.server.Annotate("default", "p", networksKey, "neta@net1,neta@extra")
				r.await("network-status lists the new interface", func() bool { return len(r.status("p")) == 3 })
				if got := r.calls(); !slices.Equal(got, []string{"pb ADD extra"}) {
					t.Fatalf("delegate calls %v, want only the ADD of extra", got)
				}
			}

			r.del("p")
			r.wantClean()
		})
	}
}
