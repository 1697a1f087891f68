// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// "weft-agent uninstall" refuses while pods are attached. With --force it leaves a working node
// without Weft, on which Weft can be installed again.
func TestRemoved(t *testing.T) {
	r := newRig(t)
	r.bridgeNAD("bridge", "gone0", "10.90.0.0/24")
	r.create("attached", "bridge")
	r.create("plain", "")
	attached := r.running("plain", "attached")
	program := r.mountImage() + "/weft-agent"
	conf := r.file(publishedConf)

	r.step("delete the agents")
	defer r.reinstall()
	r.noAgents()
	before := r.shell("ls -lA --full-time /opt/cni/bin " + confDir + " /var/lib/weft/attachments")
	out, status := r.try(program, "uninstall")
	if status != 1 {
		t.Errorf("uninstall with pods attached: status %d, want 1: %s", status, out)
	}
	has(t, out, r.ns+"/attached", r.ns+"/plain", "still attached by Weft")
	if after := r.shell("ls -lA --full-time /opt/cni/bin " + confDir + " /var/lib/weft/attachments"); after != before {
		t.Errorf("a refused uninstall changed the node from\n%s\nto\n%s", before, after)
	}
	r.hasNetworks(attached, 1)

	r.step("by force")
	out, status = r.try(program, "uninstall", "--force")
	if status != 0 {
		t.Fatalf("uninstall --force: status %d: %s", status, out)
	}
	r.step("output: %q", out)
	for _, path := range []string{publishedConf, "/opt/cni/bin/weft-cni", "/var/lib/weft/attachments"} {
		if _, err := r.node.Exec(t.Context(), "test", "!", "-e", path); err != nil {
			t.Errorf("%s is left", path)
		}
	}
	if links := r.links(attached); len(links) > 0 {
		t.Errorf("the pod still has %v", links)
	}
	r.nodeReady(true)
	r.create("without", "")
	r.hasNetworks(r.running("without"), 0)
	r.remove("attached", "plain")
	r.wait("the old pods' resources to be released", func() error { return r.leftovers(r.get("without")) })

	r.step("install it again")
	r.reinstall()
	if now := r.file(publishedConf); now != conf {
		t.Errorf("the conflist changed to %s", now)
	}
	r.create("again", "bridge")
	r.hasNetworks(r.running("again"), 1)
	r.hasStatus("again", 2)
	r.remove("without", "again") // only the second was attached by Weft
}

// try runs a command on the node and returns its output and exit status.
func (r *rig) try(args ...string) (string, int) {
	r.t.Helper()
	var out strings.Builder
	cmd := r.node.Command(r.t.Context(), args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := r.node.StartCommand(cmd); err != nil {
		r.t.Fatal(err)
	}
	var exit *exec.ExitError
	if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
		r.t.Fatal(err)
	}
	return out.String(), cmd.ProcessState.ExitCode()
}

// noAgents deletes the DaemonSet and waits until its pods are gone.
func (r *rig) noAgents() {
	r.t.Helper()
	err := r.kube.AppsV1().DaemonSets(agentNamespace).Delete(r.t.Context(), agentName, metav1.DeleteOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	r.wait("the agents to exit", func() error {
		list, err := r.kube.CoreV1().Pods(agentNamespace).List(r.t.Context(), metav1.ListOptions{LabelSelector: agentSelector})
		if err == nil && len(list.Items) > 0 {
			err = errors.New("pod " + list.Items[0].Name + " is there")
		}
		return err
	})
}

// reinstall applies deploy/ if the DaemonSet is missing.
func (r *rig) reinstall() {
	r.t.Helper()
	_, err := r.kube.AppsV1().DaemonSets(agentNamespace).Get(r.ctx(), agentName, metav1.GetOptions{})
	if err == nil {
		return
	}
	if !apierrors.IsNotFound(err) {
		r.t.Fatal(err)
	}

	r.agentsCollected()

	if err := r.cp.InstallWeft(r.ctx()); err != nil {
		r.t.Fatal(err)
	}
	r.agentReady()
}

// agentsCollected waits until the garbage collector has deleted the pods of a deleted DaemonSet. They may still be
// terminating. After a restart of the API server, the collector lists the DaemonSets again. If a new one already has
// the same name, the collector does not notice the deletion, and the old pods keep running.
func (r *rig) agentsCollected() {
	r.t.Helper()
	r.wait("the garbage collector to delete the agents", func() error {
		list, err := r.kube.CoreV1().Pods(agentNamespace).List(r.ctx(), metav1.ListOptions{LabelSelector: agentSelector})
		if err != nil {
			return err
		}

		for _, pod := range list.Items {
			if pod.DeletionTimestamp == nil {
				return errors.New("pod " + pod.Name + " is not terminating")
			}
		}
		return nil
	})
}
