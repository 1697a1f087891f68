// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/agent/cni/install"
	"github.com/weftnet/weft/internal/eventually"
)

// appendPlugin writes Weft's conflist, with one more plugin, to the named file.
func (h *host) appendPlugin(file, kind string) {
	h.Helper()
	var list map[string]any
	b, err := os.ReadFile(h.published())
	must(h.T, err)
	must(h.T, json.Unmarshal(b, &list))
	list["plugins"] = append(list["plugins"].([]any), map[string]any{"type": kind})
	b, err = json.Marshal(list)
	must(h.T, err)
	must(h.T, os.WriteFile(filepath.Join(h.ConfDir, file), b, 0o600))
}

// wantChains checks every file that a runtime would load, each as "file: plugin types".
func (h *host) wantChains(want ...string) {
	h.Helper()
	paths, err := libcni.ConfFiles(h.ConfDir, []string{".conf", ".conflist"})
	must(h.T, err)
	var got []string
	for _, path := range paths {
		list, err := libcni.ConfListFromFile(path)
		must(h.T, err)
		words := []string{filepath.Base(path) + ":"}
		for _, p := range list.Plugins {
			words = append(words, p.Network.Type)
		}
		got = append(got, strings.Join(words, " "))
	}
	if !slices.Equal(got, want) {
		h.Errorf("the node has %q, want %q\n%s", got, want, &h.out)
	}
}

func TestRemovalKeepsAppendedPlugins(t *testing.T) {
	for name, c := range map[string]struct {
		install func(*host)
		want    []string
	}{
		"appended": {
			func(h *host) { h.appendPlugin("00-weft.conflist", "istio-cni") },
			[]string{"10-pa.conflist: pa istio-cni"},
		},
		"already in the primary's file": {
			func(h *host) {
				h.appendPlugin("00-weft.conflist", "istio-cni")
				must(h.T, os.WriteFile(h.ConfDir+"/10-pa.conflist", []byte(`{"name":"defnet","plugins":[{"type":"pa"},{"type":"istio-cni","old":1}]}`), 0o600))
			},
			[]string{"10-pa.conflist: pa istio-cni"},
		},
		"primary in a .conf": {
			func(h *host) {
				single := []byte(`{"cniVersion":"0.4.0","name":"defnet","type":"pa"}`)
				path := h.ConfDir + "/10-pa.conf"
				b, err := conflist.Render(conflist.Options{PrimaryConf: path, AgentSocket: h.AgentSocket, StateDir: h.StateDir, BinDir: h.BinDir}, single)
				must(h.T, err)
				must(h.T, os.Remove(path+"list"))
				must(h.T, os.WriteFile(path, single, 0o600))
				must(h.T, os.WriteFile(h.published(), b, 0o600))
				h.appendPlugin("00-weft.conflist", "istio-cni")
			},
			[]string{"10-pa.conflist: pa istio-cni"},
		},
		"copied": {
			func(h *host) {
				h.appendPlugin("05-antrea.conflist", "antrea")
				h.appendPlugin("00-weft.conflist", "istio-cni")
			},
			[]string{"05-antrea.conflist: pa antrea istio-cni", "10-pa.conflist: pa"},
		},
	} {
		for how, remove := range map[string]func(*host){
			"withdraw":  func(h *host) { h.withdrawUntil("") },
			"uninstall": func(h *host) { must(h.T, h.uninstall(false)) },
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				h := installed(t)
				c.install(h)
				h.appendPlugin(conflist.FormerFile, "stale")
				remove(h)
				h.wantChains(c.want...)
				for _, kind := range strings.Fields(c.want[0])[2:] {
					if !strings.Contains(h.out.String(), "restart the pod that installs "+kind) {
						t.Errorf("the log does not say to restart the installer of %s:\n%s", kind, &h.out)
					}
				}
			})
		}
	}
}

func TestRemovalNamesAPluginThatItCannotMove(t *testing.T) {
	h := installed(t)
	h.appendPlugin("00-weft.conflist", "istio-cni")
	must(t, os.Remove(h.ConfDir+"/10-pa.conflist"))
	must(t, h.uninstall(false))
	if !strings.Contains(h.out.String(), "new pods start without istio-cni") {
		t.Errorf("the log does not name the lost plugin:\n%s", &h.out)
	}
}

// The DEL of a killed uninstall may start late. The next uninstall must not finish before it.
func TestUninstallWaitsForTheCallsOfAKilledOne(t *testing.T) {
	h := installed(t)
	h.add("pod-a")
	plugin := h.BinDir + "/weft-cni"
	must(t, os.Remove(plugin))
	must(t, os.WriteFile(plugin, []byte(`#!/bin/sh
cd `+h.dir+`
conf=$(cat)
if mkdir started; then until [ -e gate ]; do sleep 0.01; done; trap 'touch finished' EXIT; fi
printf %s "$conf" | `+h.Source+` >/dev/null 2>&1
`), 0o755))
	exists := func(name string) func() bool {
		return func() bool { _, err := os.Stat(filepath.Join(h.dir, name)); return err == nil }
	}
	openGate := func() { must(t, os.WriteFile(filepath.Join(h.dir, "gate"), nil, 0o600)) }
	defer openGate()
	first := exec.CommandContext(t.Context(), os.Args[0])
	first.Env = []string{helperEnv + "=force " + h.dir}
	must(t, first.Start())
	eventually.True(t, "the first DEL to start", exists("started"))
	must(t, first.Process.Kill())
	_ = first.Wait()

	o := h.Options
	o.Force = true
	must(t, install.Uninstall(t.Context(), o, onLine(func(line string) {
		if strings.HasPrefix(line, "waiting for") {
			openGate()
		}
	})))
	openGate()
	eventually.True(t, "the first DEL to finish", exists("finished"))
	h.clean()
}

// onLine is a writer that passes each write to a function.
type onLine func(string)

func (l onLine) Write(b []byte) (int, error) {
	l(string(b))
	return len(b), nil
}
