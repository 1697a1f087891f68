// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// editPlugins edits a conflist as mesh installers do: reformatted, with sorted keys and mode 0644.
func editPlugins(path string, edit func([]any) []any) error {
	var list map[string]any
	b, err := os.ReadFile(path)
	if err := errors.Join(err, json.Unmarshal(b, &list)); err != nil {
		return err
	}
	list["plugins"] = edit(list["plugins"].([]any))
	b, err = json.MarshalIndent(list, "", "    ")
	return errors.Join(err, os.WriteFile(path, b, 0o644), os.Chmod(path, 0o644))
}

func appendPlugin(path, plugin string) error {
	return editPlugins(path, func(all []any) []any { return append(all, json.RawMessage(plugin)) })
}

const ownFile = "00-weft.conflist"

// publishedNode returns a node that has published primary and looks for plugins in its directory.
func publishedNode(t *testing.T, primary string) *node {
	t.Helper()
	n := newNode(t)
	n.opts.BinDir = n.dir
	n.start()
	n.pub.Allow()
	n.write("10-a.conflist", primary)
	n.pass(0)
	return n
}

func (n *node) read(name string) string {
	n.Helper()
	b, err := os.ReadFile(n.at(name))
	n.must(err)
	return string(b)
}

// installPlugin creates a plugin that supports the given CNI versions and logs its calls.
func (n *node) installPlugin(name, versions string) {
	n.Helper()
	n.must(os.WriteFile(n.at(name), fmt.Appendf(nil, "#!/bin/sh\necho $CNI_COMMAND >>\"$0.log\"\necho '{\"supportedVersions\":%s}'\n",
		netconf.StringList(strings.Fields(versions))), 0o755))
}

// wantChain reconciles and checks the plugin types in the order in which they run.
func (n *node) wantChain(want string) {
	n.Helper()
	if st := n.pass(time.Second); !st.Published || st.Err != nil || st.Restored != 0 {
		n.Errorf("status %+v", st)
	}
	var got []string
	for _, b := range [][]byte{n.own().Primary, []byte(n.read(ownFile))} {
		list, err := libcni.ConfListFromBytes(b)
		n.must(err)
		for _, p := range list.Plugins {
			got = append(got, p.Network.Type)
		}
	}
	if strings.Join(got, " ") != want {
		n.Errorf("plugins %v, want %s", got, want)
	}
}

func TestAppendedPluginIsKept(t *testing.T) {
	n := publishedNode(t, confA)
	n.installPlugin("istio-cni", "0.3.1 1.0.0 1.1.0")
	n.must(appendPlugin(n.at(ownFile), `{"type":"istio-cni"}`))
	edited := n.read(ownFile)
	n.wantChain("pa weft-cni istio-cni")
	if info, err := os.Stat(n.at(ownFile)); err != nil || info.Mode() != 0o600 || n.read(ownFile) != edited {
		t.Errorf("want the installer's bytes with mode 0600, got %v, %v:\n%s", info, err, n.read(ownFile))
	}
	n.must(appendPlugin(n.at("10-a.conflist"), `{"type":"portmap"}`))
	n.wantChain("pa portmap weft-cni istio-cni")
	if got := n.read("istio-cni.log"); got != "VERSION\n" {
		t.Errorf("plugin calls %q, want one VERSION", got)
	}
	n.start()
	n.wantChain("pa portmap weft-cni istio-cni")
	n.must(appendPlugin(n.at(ownFile), `{"type":"early"}`)) // before Allow
	n.wantChain("pa portmap weft-cni istio-cni early")
	n.pub.Allow()
	n.wantChain("pa portmap weft-cni istio-cni early")
	n.must(editPlugins(n.at(ownFile), func(all []any) []any { return all[:1] }))
	n.wantChain("pa portmap weft-cni")
	if !strings.Contains(n.read(ownFile), `["1.0.0","1.1.0"]`) {
		t.Errorf("the default versions did not return:\n%s", n.read(ownFile))
	}
}

func TestAppendedPluginRunsOnce(t *testing.T) {
	for _, c := range []struct{ inPrimary, appended, want string }{
		{`{"type":"linkerd-cni"}`, `{"type":"linkerd-cni"}`, "pa weft-cni linkerd-cni"},
		{`{"type":"istio-cni","log":"old"}`, `{"type":"istio-cni"}`, "pa weft-cni istio-cni"},
		{`{"type":"other","a":1}`, `{"a":1,"type":"other"}`, "pa weft-cni other"},
		{`{"type":"tuning","mtu":1400}`, `{"type":"tuning","promisc":true}`, "pa tuning weft-cni tuning"},
		{`{"type":"istio-cni"}`, `{"type":"other"}`, "pa istio-cni weft-cni other"},
	} {
		n := publishedNode(t, confA)
		n.must(appendPlugin(n.at("10-a.conflist"), c.inPrimary))
		n.pass(time.Second)
		n.must(appendPlugin(n.at(ownFile), c.appended))
		n.wantChain(c.want)
	}
}

// A mesh that is upgrading looks like one that was uninstalled, and pods must not bypass it.
func TestMissingMeshPluginStaysUntilRemovedFromPrimary(t *testing.T) {
	n := publishedNode(t, confA)
	n.must(appendPlugin(n.at("10-a.conflist"), `{"type":"istio-cni"}`))
	n.wantChain("pa istio-cni weft-cni")
	n.must(editPlugins(n.at("10-a.conflist"), func(plugins []any) []any { return plugins[:1] }))
	n.wantChain("pa weft-cni")
}

func (n *node) wantVersions(want string) {
	n.Helper()
	var list struct {
		CNIVersion  string
		CNIVersions []string
	}
	n.must(json.Unmarshal([]byte(n.read(ownFile)), &list))
	if all := strings.Fields(want); list.CNIVersion != all[0] || !slices.Equal(list.CNIVersions, all) {
		n.Errorf("published %+v, want %s", list, want)
	}
}

func TestAppendedPluginLimitsVersion(t *testing.T) {
	for primary, fallback := range map[string]string{"0.3.0": "0.3.1", "0.4.0": "0.4.0", "1.1.0": "1.0.0"} {
		n := publishedNode(t, strings.Replace(confA, "0.3.1", primary, 1))
		n.must(appendPlugin(n.at(ownFile), `{"type":"mesh"}`))
		n.wantChain("pa weft-cni mesh")
		n.wantVersions(fallback) // the binary is missing
		for supported, want := range map[string]string{
			"0.3.1 0.4.0": "0.4.0", "0.3.1 0.4.0 1.0.0": "1.0.0", "0.3.1 0.4.0 1.0.0 1.1.0": "1.0.0 1.1.0",
		} {
			n.installPlugin("mesh", supported)
			n.wantChain("pa weft-cni mesh")
			n.wantVersions(want)
		}
	}
}

func TestCiliumExclusive(t *testing.T) {
	for suffix, named := range map[string]bool{".cilium_bak": true, ".other": false} {
		n := publishedNode(t, confA)
		n.must(os.Rename(n.at(ownFile), n.at(ownFile+suffix)))
		n.pass(time.Second)
		log := n.log.String()
		n.must(os.Rename(n.at(ownFile), n.at(ownFile+suffix)))
		for _, text := range []string{log, fmt.Sprint(n.pass(0).Err)} {
			if strings.Contains(text, "cni.exclusive=false") != named {
				t.Errorf("after a rename to %s: %s", suffix, text)
			}
		}
	}
}

// The conflist of the first release is adopted and replaced, even if the primary's file is gone.
func TestUpgradeFromV1(t *testing.T) {
	n := newNode(t)
	old, err := os.ReadFile("testdata/v1/" + ownFile)
	n.must(err)
	n.write(ownFile, string(old))
	before := n.own()
	if st := n.pass(0); !st.Published || n.read(ownFile) != string(old) {
		t.Errorf("before Allow: %+v", st)
	}
	n.pub.Allow()
	if st := n.pass(time.Second); !st.Published || st.Restored != 0 || !bytes.Equal(n.own().Primary, before.Primary) {
		t.Errorf("status %+v, primary %s", st, n.own().Primary)
	}
	n.wantVersions("1.0.0 1.1.0")
}
