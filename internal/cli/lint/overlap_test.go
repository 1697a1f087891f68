// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cni/validate"
)

func TestSweepFindsWhatComparingAllPairsFinds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	addr := func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }
	conflict := func(a, b span) bool { return a.class != b.class && (a.Contains(b.First) || b.Contains(a.First)) }
	for range 2000 {
		spans := make([]span, random.IntN(10))
		for i := range spans {
			first := random.IntN(40)
			spans[i] = span{&validate.Range{First: addr(first), Last: addr(first + random.IntN(15))}, i, fmt.Sprint(random.IntN(3))}
		}
		pairs := overlaps(spans)
		paired := map[int]bool{}
		if len(pairs) > 2*len(spans) {
			t.Fatalf("%d pairs for %d spans, want at most two for each", len(pairs), len(spans))
		}
		for _, p := range pairs {
			if paired[p[0].network], paired[p[1].network] = true, true; !conflict(p[0], p[1]) || p[0].network < p[1].network {
				t.Fatalf("got the pair %v, want a conflict with the later network first", p)
			}
		}
		for _, a := range spans {
			for _, b := range spans {
				if conflict(a, b) && !paired[a.network] {
					t.Fatalf("%v is in no pair, but conflicts with %v among %v", a, b, spans)
				}
			}
		}
	}
}

// BenchmarkLintGrowth reports how many times longer lint takes for ten times the input.
func BenchmarkLintGrowth(b *testing.B) {
	nads := func(count int, keys func(i int) string) string {
		var text strings.Builder
		for i := range count {
			fmt.Fprintf(&text, `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"lan","namespace":"t%d"},"spec":{"config":%q}}`+"\n",
				i, `{"cniVersion":"1.0.0","type":"macvlan",`+keys(i)+`}}`)
		}
		return text.String()
	}
	const leased = `"master":"eth%d","ipam":{"type":"weft-ipam","range":"10.%d.%d.0/%d"`

	for name, manifests := range map[string]func(n int) string{
		"copies": func(n int) string {
			return nads(1000*n, func(int) string { return fmt.Sprintf(leased, 0, 0, 0, 24) + `,"gateway":"10.0.0.1"` })
		},
		"links": func(n int) string {
			return nads(1000*n, func(i int) string { return fmt.Sprintf(leased, i, i/256, i%256, 24) })
		},
		"excludes": func(n int) string {
			return nads(10, func(i int) string {
				excludes := make([]string, 400*n)
				for j := range excludes {
					excludes[j] = fmt.Sprintf(`"10.%d.%d.%d"`, i, j/128, j%128*2)
				}
				return fmt.Sprintf(leased, i, i, 0, 16) + `,"exclude":[` + strings.Join(excludes, ",") + "]"
			})
		},
	} {
		b.Run(name, func(b *testing.B) {
			texts := [2]string{manifests(1), manifests(10)}

			var took [2]time.Duration
			for b.Loop() {
				for i, text := range texts {
					start := time.Now()
					w, err := Load(b.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(text)}, "")
					if err != nil {
						b.Fatal(err)
					}
					if r := w.Lint(b.Context()); len(r.Faults)+len(r.Warnings) > 0 || r.Checked.Networks == 0 {
						b.Fatalf("want valid networks: %s", r.Summary())
					}
					took[i] += time.Since(start)
				}
			}
			b.ReportMetric(float64(took[1])/float64(took[0]), "x/tenfold")
		})
	}
}
