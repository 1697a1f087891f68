// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/test/binaries"
)

// With the real weft-cni, ADD waits for three API requests and DEL for none. An ADD whose status
// cannot be written is rolled back.
func TestWithPlugin(t *testing.T) {
	kerneltest.PrivateRun(t)
	dir := t.TempDir()
	delegates := binaries.Delegate(t, "pa", "pb")
	path := programs(t) + ":" + delegates
	log := filepath.Join(dir, "calls.jsonl")
	netns := filepath.Join(dir, "netns")
	if err := os.WriteFile(netns, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s := kubetest.New(t, kubetest.WithTLS(), kubetest.WithToken("t"))
	s.Apply(pod("web", "neta") + fmt.Sprintf("---\nkind: NetworkAttachmentDefinition\nmetadata: {name: neta}\n"+
		"spec: {config: '{\"cniVersion\":\"1.0.0\",\"type\":\"pb\",\"log\":%q,\"result\":{\"ips\":[{\"address\":\"10.2.0.2/24\"}]}}'}\n", log))
	token := filepath.Join(dir, "token")
	if err := os.WriteFile(token, []byte("t"), 0o600); err != nil {
		t.Fatal(err)
	}
	kubeconfig := s.Kubeconfig(func(_, user map[string]any) { delete(user, "token"); user["tokenFile"] = token })
	conf, err := json.Marshal(map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni", "kubeconfig": kubeconfig,
		"stateDir": filepath.Join(dir, "state"), "cniDir": filepath.Join(dir, "multus"), "binDir": filepath.Join(dir, "nobin"),
		"kubeletDir": dir, "deviceInfoDir": filepath.Join(dir, "devinfo"),
		"delegates": []any{map[string]any{"cniVersion": "1.0.0", "name": "defnet", "type": "pa", "log": log}},
	})
	if err != nil {
		t.Fatal(err)
	}
	run := func(verb string) (int, string) {
		cmd := exec.CommandContext(t.Context(), filepath.Join(programs(t), "weft-cni"))
		cmd.Env = []string{
			"CNI_COMMAND=" + verb, "CNI_CONTAINERID=cid1", "CNI_IFNAME=eth0", "CNI_NETNS=" + netns, "CNI_PATH=" + path,
			"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=web;K8S_POD_UID=u1",
		}
		cmd.Stdin = bytes.NewReader(conf)
		out, err := cmd.Output()
		if _, ok := errors.AsType[*exec.ExitError](err); err != nil && !ok {
			t.Fatal(err)
		}
		return cmd.ProcessState.ExitCode(), string(out)
	}
	calls := func() []string {
		b, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		var all []string
		for line := range strings.Lines(string(b)) {
			var e struct {
				Command, IfName, Type string
				End                   bool
			}
			if err := json.Unmarshal([]byte(line), &e); err != nil {
				t.Fatal(err)
			}
			if !e.End {
				all = append(all, e.Type+" "+e.Command+" "+e.IfName)
			}
		}
		_ = os.Remove(log)
		return all
	}
	made, undone := []string{"pa ADD eth0", "pb ADD net1"}, []string{"pb DEL net1", "pa DEL eth0"}

	// The first attempt to post the event is held until ADD has returned, and then gets a 401. The retry
	// with the reread token arrives only if weft-cni neither waited for the planner nor killed it.
	returned, release := context.WithCancel(t.Context())
	s.Inject(kubetest.Fault{Resource: "events", Times: 1, Status: 401, Before: func() { <-returned.Done() }})
	code, out := run("ADD")
	release()
	if code != 0 {
		t.Fatalf("ADD: exit %d: %s", code, out)
	}
	eventually.True(t, "the AddedInterface event", func() bool { return len(s.Events("default")) > 0 })
	if e := s.Events("default")[0]; e.Type != "Normal" || e.Reason != "AddedInterface" || e.Message != "Add net1 [10.2.0.2/24] from default/neta" {
		t.Errorf("event %+v", e)
	}
	want := []string{"get pods web", "get network-attachment-definitions neta", "patch pods web status"}
	if d := cmp.Diff(want, verbs(s)) + cmp.Diff(made, calls()); d != "" {
		t.Error(d)
	}
	if lines := status(t, s, "web"); len(lines) != 2 || !strings.HasPrefix(lines[0], "defnet ") || !strings.HasPrefix(lines[1], "default/neta ") {
		t.Errorf("status %q", lines)
	}
	s.ResetRequests()
	s.Inject(kubetest.Fault{Hang: true})
	if code, out := run("DEL"); code != 0 {
		t.Errorf("DEL: exit %d: %s", code, out)
	}
	if d := cmp.Diff(undone, calls()); d != "" || s.Count("", "") != 0 {
		t.Errorf("%s requests %q", d, verbs(s))
	}

	s.Heal()
	s.Inject(kubetest.Fault{Verb: "patch", Status: 403})
	s.Annotate("default", "web", "k8s.v1.cni.cncf.io/network-status", "[]")
	code, out = run("ADD")
	if code != 1 || !strings.Contains(strings.ReplaceAll(out, " ", ""), `"code":11`) || !strings.Contains(out, "403 Forbidden") {
		t.Errorf("ADD: exit %d: %s", code, out)
	}
	if d := cmp.Diff(append(made, undone...), calls()); d != "" {
		t.Error(d)
	}
	if events := s.Events("default"); len(events) != 1 || events[0].Reason != "FailedAddInterface" || !strings.Contains(events[0].Message, "403 Forbidden") {
		t.Errorf("events %+v", events)
	}
	// A failure before the first delegate runs is reported too.
	if err := os.Remove(filepath.Join(delegates, "pb")); err != nil {
		t.Fatal(err)
	}
	if code, out := run("ADD"); code != 1 || !strings.Contains(out, `find plugin \"pb\"`) {
		t.Errorf("ADD: exit %d: %s", code, out)
	}
	if events := s.Events("default"); len(events) != 2 || events[1].Reason != "FailedAddInterface" || !strings.Contains(events[1].Message, `find plugin "pb"`) {
		t.Errorf("events %+v", events)
	}
}

// programs returns the directory with weft-cni and this planner.
func programs(t *testing.T) string {
	t.Helper()
	return binaries.Weft(t, "weft-cni", "weft-planner-kube")
}
