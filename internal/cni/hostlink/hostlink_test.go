// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package hostlink_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/weftnet/weft/internal/cni/hostlink"
)

func TestFirstMatchingAlternativeChoosesOneLink(t *testing.T) {
	links := []hostlink.Link{
		{Name: "eno1", Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.0.5/8")}},
		{Name: "ens1f0", AltNames: []string{"enp3s0f0", "data"}},
		{Name: "ens1f1", AltNames: []string{"enp3s0f1"}, Addrs: []netip.Prefix{netip.MustParsePrefix("192.0.2.7/24"), netip.MustParsePrefix("fd00::7/64")}},
		{Name: "kube-ipvs0", Addrs: []netip.Prefix{
			netip.MustParsePrefix("192.0.2.80/32"), netip.MustParsePrefix("fd00::80/128"), netip.MustParsePrefix("198.51.100.1/32"),
		}},
	}

	for annotation, want := range map[string]string{
		"ens1f0":             "ens1f0",
		"data":               "ens1f0",
		"eth1, enp*s0f1,":    "ens1f1",
		"e*f0":               "ens1f0", // by two of its names
		"192.0.2.1/24, eno1": "ens1f1",
		"198.51.100.0/24":    "kube-ipvs0",
		"0.0.0.0/0":          "matches several links of the node: eno1 (10.0.0.5/8), ens1f1 (192.0.2.7/24);",
		"fd00::/32":          "ens1f1",
		"ens1f[01], eno1":    `"ens1f[01]" matches several links of the node: ens1f0, ens1f1 (192.0.2.7/24)`,
		"eth1, 10.1.0.0/16":  "matches no link of the node, which has eno1 (10.0.0.5/8), ens1f0, ens1f1 (192.0.2.7/24)",
		"eth0 eth1":          "separate them with commas",
		"eth[":               "is not a link name",
		"10.0.0.0/33":        "is not a link name",
		" , ":                "is empty",
	} {
		choice, err := hostlink.Parse(annotation)
		got := ""
		if err == nil {
			got, err = choice.Resolve(links)
		}
		if wantsError := strings.Contains(want, " "); wantsError {
			assert.ErrorContains(t, err, want, annotation)
		} else {
			assert.Equal(t, want, got, "%s: %v", annotation, err)
		}
	}
}

// Pods and autoscaler templates store the labels, so they must not change.
func TestLabelsAreValidAndStable(t *testing.T) {
	if got, want := hostlink.Label("default", "data"), "host-link.weftnet.github.io/default.data"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	seen := map[string]bool{}
	for i := range 3 {
		label := hostlink.Label("default", fmt.Sprint(strings.Repeat("n", 250), i))
		if problems := content.IsLabelKey(label); len(problems) > 0 || seen[label] {
			t.Errorf("%s: %v, want a valid label of its own", label, problems)
		}
		seen[label] = true
	}
}
