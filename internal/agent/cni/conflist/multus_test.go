// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"cmp"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/errtext"
)

const isolatingMultus = `{"type":"multus-shim","NamespaceIsolation":true}`

func TestTakeOverFromMultus(t *testing.T) {
	const otherFile = `{"type":"multus-shim","clusterNetwork":"/host/net.d/20-b.conf"}`

	for title, c := range map[string]struct{ multus, name, primaryConf, isolation, refusal string }{
		"the same file":      {multus: `{"type":"multus-shim","clusterNetwork":"/host/net.d/10-a.conflist"}`},
		"the same delegate":  {multus: `{"plugins":[{"type":"multus","delegates":[` + confA + `]}]}`},
		"the same name":      {multus: `{"type":"multus","clusterNetwork":"a"}`},
		"another file":       {multus: otherFile, refusal: "its primary network is /host/net.d/20-b.conf"},
		"another delegate":   {multus: `{"plugins":[{"type":"multus","delegates":[` + confB + `]}]}`, refusal: `named "b"`},
		"a NAD":              {multus: `{"type":"multus","clusterNetwork":"pods"}`, refusal: "pods, which is not a file"},
		"a chosen primary":   {multus: otherFile, primaryConf: "10-a.conflist"},
		"lost isolation":     {multus: isolatingMultus, refusal: "namespaceIsolation"},
		"the same, on CRI-O": {multus: isolatingMultus, name: multus.After, refusal: "namespaceIsolation"},
		"kept isolation":     {multus: isolatingMultus, isolation: "true"},
		"dropped on purpose": {multus: isolatingMultus, isolation: "false"},
		"the default name":   {multus: otherFile, name: multus.Beside},
		"the name of 0.5.0":  {multus: otherFile, name: "00-multus.conflist.weft.conflist"},
	} {
		t.Run(title, func(t *testing.T) {
			n := newNode(t)
			n.opts.ConfName = cmp.Or(c.name, multus.Before)
			if c.primaryConf != "" {
				n.opts.PrimaryConf = n.at(c.primaryConf)
			}
			if c.isolation != "" {
				n.opts.Extra = map[string]json.RawMessage{"namespaceIsolation": json.RawMessage(c.isolation)}
			}

			n.start()
			n.pub.Allow()
			n.write("10-a.conflist", confA)
			n.write(multus.File, c.multus)

			check := func() {
				t.Helper()
				st := n.pass(time.Second)
				_, err := os.Stat(n.at(n.opts.ConfName))
				if (err == nil) != (c.refusal == "") || !strings.Contains(errtext.Of(st.Err), c.refusal) {
					t.Fatalf("status %+v, file: %v; want the refusal %q", st, err, c.refusal)
				}
			}
			check()

			n.must(os.Remove(n.at(multus.File))) // as while Multus restarts
			check()
		})
	}
}

func TestMultusDoesNotRegainANode(t *testing.T) {
	n := newNode(t)
	n.opts.ConfName = multus.Before
	n.write("10-a.conflist", confA)
	for range 2 {
		n.start()
		n.pub.Allow()
		if st := n.pass(time.Second); !st.Published || st.Err != nil {
			t.Errorf("status %+v, want Weft's file in effect", st)
		}
		n.write(multus.File, isolatingMultus)
	}
}

const thickCallsWeft = `{"type":"multus-shim","clusterNetwork":"/host/net.d/00-weft.conflist"}`

func TestTakeOverFromAMultusThatCallsWeft(t *testing.T) {
	for primary, want := range map[string]bool{"10-a.conflist": true, "20-b.conf": false} {
		n := newNode(t)
		n.write("10-a.conflist", confA)
		n.write("20-b.conf", confB)
		n.opts.PrimaryConf = n.at(primary)
		n.start()
		n.pub.Allow()
		n.pass(time.Second)
		n.write(multus.File, thickCallsWeft)

		n.opts.PrimaryConf = ""
		n.opts.ConfName = multus.Before
		n.start()
		n.pub.Allow()
		if st := n.pass(time.Second); st.Published != want {
			t.Errorf("Multus calls %s through Weft: status %+v, want Published to be %t", primary, st, want)
		}
	}
}

func TestAdviceDependsOnTheEarlierFile(t *testing.T) {
	for _, c := range []struct{ name, content, want string }{
		{multus.File, isolatingMultus, "replace Multus with the steps"},
		{multus.File, `{"type":"multus","delegates":[` + confA + `]}`, "replace Multus with the steps"},
		{multus.File, `{"type":"multus","delegates":[OWN]}`, "Multus has taken Weft's file"},
		{multus.File, thickCallsWeft, "Multus has taken Weft's file"},
		{multus.Before, "OWN", "helm rollback; keep the file"},
		{multus.After, "OWN", "helm rollback; keep the file"},
		{"00-a.conflist", "OWN", "helm rollback; if you changed the name on purpose"},
		{"00-a-weft.conflist", confA, "remove that file"},
	} {
		n := newNode(t)
		n.pub.Allow()
		n.write("10-a.conflist", confA)
		n.pass(time.Second)
		own, err := os.ReadFile(n.at(n.opts.ConfName))
		n.must(err)
		n.write(c.name, strings.Replace(c.content, "OWN", string(own), 1))
		if got := errtext.Of(n.pass(time.Minute).Err); !strings.Contains(got, c.want) {
			t.Errorf("%s with %s: got %q, want %q", c.name, c.content, got, c.want)
		}
	}
}

func TestOnlyTheFirstConflistOfANodeWithoutMultusIsIntroduced(t *testing.T) {
	const multusConf = `{"cniVersion":"1.0.0","name":"multus-cni-network","type":"multus-shim"}`
	restart := func(n *node) {
		n.pub.Allow()
		n.pass(0)
		n.start()
	}
	for name, c := range map[string]struct {
		before func(*node)
		want   bool
	}{
		"a new node": {func(*node) {}, true},
		"a restart":  {restart, false},
		"an upgrade that changes the file": {func(n *node) {
			n.opts.AgentSocket = "/run/weft/new.sock"
			restart(n)
		}, false},
		"an invalid file":    {func(n *node) { n.write("00-weft.conflist", "{") }, false},
		"Multus":             {func(n *node) { n.write("00-multus.conf", multusConf) }, false},
		"Multus sorts later": {func(n *node) { n.write("70-multus.conf", multusConf) }, false},
		"Multus restarts": {func(n *node) {
			n.write("00-multus.conf", `{"type":"multus-shim","clusterNetwork":"/host/net.d/20-b.conf"}`)
			n.opts.ConfName = multus.Before
			n.start()
			n.pub.Allow()
			n.pass(0)
			n.must(os.Remove(n.at("00-multus.conf")))
			n.must(os.Remove(n.at("10-a.conflist")))
			n.write("20-b.conf", confB)
			n.pass(0)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.write("10-a.conflist", confA)
			c.before(n)
			n.pub.Allow()

			first := n.pass(time.Minute)
			n.must(os.Remove(n.at(n.opts.ConfName)))
			restored := n.pass(time.Minute)

			assert.True(t, first.Published, "status %+v", first)
			assert.Equal(t, c.want, first.Introduced, "at first")
			assert.Equal(t, c.want, restored.Introduced, "after a restore")
		})
	}
}
