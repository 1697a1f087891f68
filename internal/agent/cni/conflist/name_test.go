// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"os"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
)

// wantList checks a file as the runtime loads it.
func (n *node) wantList(file, name string, disableGC bool, plugins int) {
	n.Helper()
	list, err := libcni.ConfListFromFile(n.at(file))
	n.must(err)
	if list.Name != name || list.DisableGC != disableGC || len(list.Plugins) != plugins {
		n.Errorf("%s has name %s, disableGC %t and %d plugins; want %s, %t and %d", file, list.Name, list.DisableGC, len(list.Plugins), name, disableGC, plugins)
	}
}

func TestConflistHasThePrimarysName(t *testing.T) {
	n := publishedNode(t, confA)
	n.wantList(ownFile, "a", false, 1)
	n.must(appendPlugin(n.at(ownFile), `{"type":"istio-cni"}`))
	n.pass(time.Second)
	n.write("05-b.conf", confB)
	n.pass(time.Second)
	n.wantList(ownFile, "b", false, 2)
}

func TestSubdirectoryPluginsRunOnce(t *testing.T) {
	n := publishedNode(t, confA)
	n.must(os.Mkdir(n.at("a"), 0o755))
	n.write("a/10-firewall.conf", `{"type":"firewall"}`)
	n.wantChain("pa firewall weft-cni")
	n.wantList(ownFile, "a", false, 1)
}

func TestGCIsDisabledWhileAnotherFileIsFirst(t *testing.T) {
	n := publishedNode(t, confA)
	n.write("00-multus.conf", `{"name":"multus-cni-network","type":"multus"}`)
	n.pass(time.Second)
	n.wantList(ownFile, "a", true, 1)
	n.must(os.Remove(n.at("00-multus.conf")))
	n.wantChain("pa weft-cni")
	n.wantList(ownFile, "a", false, 1)
}
