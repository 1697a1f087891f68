// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// copyFirst installs a plugin as Antrea does: it appends it to a copy of the first file.
func (n *node) copyFirst(file, plugin string) {
	n.Helper()
	n.write(file, n.read(ownFile))
	n.must(appendPlugin(n.at(file), fmt.Sprintf(`{"type":%q}`, plugin)))
}

func TestCopiedPluginRunsUntilItsCopyIsRemoved(t *testing.T) {
	for _, primary := range []string{confA, `{"name":"a","type":"pa"}`} {
		n := publishedNode(t, primary)
		for range 2 { // the installer restarts and copies the file that already has its plugin
			n.copyFirst("05-antrea.conflist", "antrea")
			n.wantChain("pa antrea weft-cni")
		}
		n.copyFirst("02-istio-cni.conflist", "istio-cni")
		n.wantChain("pa antrea istio-cni weft-cni")
		n.write("05-antrea.conflist", "") // being rewritten
		n.wantChain("pa antrea istio-cni weft-cni")
		n.must(os.Remove(n.at("05-antrea.conflist")))
		n.wantChain("pa istio-cni weft-cni")
		n.must(os.Remove(n.at("02-istio-cni.conflist")))
		n.want(n.pass(time.Second), "10-a.conflist", primary, nil)
	}
}

func TestPluginSurvivesWhenThePrimaryBecomesACopy(t *testing.T) {
	n := publishedNode(t, confA)
	n.write("05-antrea.conflist", confA)
	n.must(appendPlugin(n.at("05-antrea.conflist"), `{"type":"antrea"}`))
	n.wantChain("pa antrea weft-cni")
	n.copyFirst("05-antrea.conflist", "antrea")
	n.wantChain("pa antrea weft-cni")
	n.opts.PrimaryConf = n.at("10-a.conflist")
	n.start()
	n.pub.Allow()
	n.wantChain("pa antrea weft-cni")
}

// These files would have no effect without Weft either.
func TestFormerAndLateFilesAddNoPlugin(t *testing.T) {
	n := publishedNode(t, confA)
	n.copyFirst("01-weft.conflist", "old")
	n.copyFirst("backup.conflist", "old")
	n.wantChain("pa weft-cni")
}

func TestFirstPublicationWaitsForThePlugins(t *testing.T) {
	n := newNode(t)
	n.opts.BinDir = n.dir
	n.opts.CheckPlugins = true
	n.start()
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	for _, c := range []struct{ plugin, cause string }{{"weft-cni", n.at("weft-cni")}, {"pa", "plugin pa of " + n.at("10-a.conflist")}} {
		if st := n.pass(time.Second); st.Published || !strings.Contains(fmt.Sprint(st.Err), c.cause) {
			t.Errorf("status %+v, want an error with %q", st, c.cause)
		}
		n.absent()
		n.must(os.Symlink("/not/mounted", n.at(c.plugin)))
	}
	n.wantChain("pa weft-cni")
	// A plugin that is being upgraded stops neither updates nor a restarted agent.
	n.must(os.Remove(n.at("pa")))
	n.must(appendPlugin(n.at("10-a.conflist"), `{"type":"portmap"}`))
	n.start()
	n.pub.Allow()
	n.wantChain("pa portmap weft-cni")
}
