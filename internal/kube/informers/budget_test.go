// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/watch"
)

// TestBudget checks the total cache limit for lists and watches. NADs beyond it keep only size and
// outline, and freed space is reused.
func TestBudget(t *testing.T) {
	const each, most = 10 << 10, 10
	nad := func(i, size int) string {
		return fmt.Sprintf("---\napiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\nmetadata: {name: n%d, uid: u%d}\nspec: {config: '%s'}\n",
			i, i, strings.Repeat("x", size))
	}
	s := kubetest.New(t)
	var b strings.Builder
	for i := range most + 20 {
		b.WriteString(nad(i, each))
	}
	s.Apply(b.String())

	sum := func(c *Cluster) (whole, outlined, bytes int) {
		for _, n := range c.NADs() {
			switch bytes += n.size(); {
			case n.Large == 0:
				whole++
			case n.Large > 0 && n.Config == "" && n.Outline == fmt.Sprint("of ", n.Large):
				outlined++
			}
		}
		return whole, outlined, bytes
	}

	for name, before := range map[string]func(){"streamed": func() {}, "listed": func() {
		s.Inject(kubetest.Fault{Verb: "watch", Status: 422, Times: 2})
	}} {
		t.Run(name, func(t *testing.T) {
			before()
			r := startWith(t, s, nil, func(c *Cluster) {
				trim := trimmer{func(config string) string { return fmt.Sprint("of ", len(config)) }}
				cfg := trim.config()
				cfg.Budget.Max = most*each + each/2
				c.nads = watch.New(c.api, cfg, c.log)
			}).ready()
			c := r.Cluster
			check := func(whole, outlined int) {
				t.Helper()
				eventually.True(r.t, "budget", func() bool {
					w, o, bytes := sum(c)
					return w == whole && o == outlined && bytes <= most*each+each/2
				})
			}

			check(most, 20)

			for i := range most + 20 { // smaller NADs free space
				s.Apply(nad(i, 1))
			}
			check(most+20, 0)
			for i := range most + 20 {
				s.Apply(nad(i, each))
			}
			check(most, 20)

			s.Delete("network-attachment-definitions", "default", "n0")
			s.Apply(nad(most+19, each-1))
			check(most, 19)
			s.Apply(nad(0, each))
			check(most, 20)
			s.Apply(nad(most+19, each))
		})
	}
}
