// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/binaries"
)

// enoughADDs is more than any range in this file can serve.
const enoughADDs = 12

// Changing only the type gives the same addresses, prefix lengths and gateways, or the same refusal.
func TestKeysMeanTheSameAsInHostLocal(t *testing.T) {
	const subnet = `"subnet":"10.0.0.0/29"`

	for _, test := range []struct {
		members string
		pods    int
	}{
		{subnet, 5},
		{subnet + `,"gateway":"10.0.0.4"`, 5},
		{subnet + `,"rangeStart":"10.0.0.3","rangeEnd":"10.0.0.5"`, 3},
		{`"subnet":"fd00::/125"`, 6},
		{`"subnet":"fd00::/64","rangeEnd":"fd00::3","gateway":"fd00::ffff"`, 3},
		{subnet + `,"ranges":[[{"subnet":"fd00::/126"}],[{"subnet":"10.1.0.0/24"}]]`, 2},
		{`"ranges":[[{` + subnet + `,"rangeEnd":"10.0.0.2"},{` + subnet + `,"rangeStart":"10.0.0.5"}]]`, 3},
		{`"ranges":[[{` + subnet + `,"rangeEnd":"10.0.0.2"},{` + subnet + `,"rangeStart":"10.0.0.4","gateway":"10.0.0.6"}]]`, 3},
		{`"ranges":[[{` + subnet + `},{"subnet":"192.0.2.0/30","gateway":"192.0.2.2"}],[{"subnet":"fd00::/64"}]]`, 6},
		{`"subnet":"10.0.0.1/29"`, 0},
		{`"subnet":"10.0.0.0/31"`, 0},
		{subnet + `,"rangeStart":"10.0.1.3"`, 0},
		{subnet + `,"rangeStart":"10.0.0.5","rangeEnd":"10.0.0.3"`, 0},
		{`"ranges":[[]]`, 0},
		{`"ranges":[{` + subnet + `}]`, 0},
		{`"ranges":[[{` + subnet + `},{` + subnet + `}]]`, 0},
		{`"ranges":[[{` + subnet + `},{"subnet":"fd00::/64"}]]`, 0},
	} {
		conf := fmt.Sprintf(`{"cniVersion":"1.0.0","name":"n","ipam":{"type":"host-local","dataDir":%q,%s}}`, t.TempDir(), test.members)
		want, got := fromHostLocal(t, conf), fromWeft(t, strings.Replace(conf, "host-local", ipam.Type, 1))
		if len(want) != test.pods || !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%s, expected to serve %d pods:\nweft-ipam  %v\nhost-local %v", test.members, test.pods, got, want)
		}
	}
}

// fromHostLocal runs ADD until it fails.
func fromHostLocal(t *testing.T, conf string) (all [][]ipam.Address) {
	t.Helper()
	for i := range enoughADDs {
		cmd := exec.CommandContext(t.Context(), filepath.Join(binaries.Plugins(t, "host-local"), "host-local"))
		cmd.Stdin = strings.NewReader(conf)
		cmd.Env = []string{"CNI_COMMAND=ADD", fmt.Sprint("CNI_CONTAINERID=c", i), "CNI_IFNAME=net1", "CNI_NETNS=/unused", "CNI_PATH=/unused"}
		var result struct{ IPs []ipam.Address }
		if out, err := cmd.Output(); err != nil {
			break
		} else if err := json.Unmarshal(out, &result); err != nil {
			t.Fatal(err)
		}
		all = append(all, result.IPs)
	}
	return all
}

func fromWeft(t *testing.T, conf string) (all [][]ipam.Address) {
	t.Helper()
	c, err := ipam.Parse([]byte(conf), nil)
	if err != nil {
		return nil
	}
	if len(c.Warnings) > 0 {
		t.Errorf("%s: got warnings %v", conf, c.Warnings)
	}

	c.Order = ipam.OrderLowest
	allocator := lease.New(lease.Config{
		Store:   lease.NewMemory(),
		Node:    "node",
		Log:     slog.New(slog.DiscardHandler),
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(lease.Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	})

	for i := range enoughADDs {
		r, err := c.Request(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		for j := range r.Ranges {
			r.Tokens = append(r.Tokens, fmt.Sprint(i, "-", j))
		}
		leased, err := allocator.Allocate(t.Context(), lease.Owner{Record: fmt.Sprint(i)}, []ipam.Request{r})
		if err != nil {
			break
		}
		all = append(all, leased[0].Addresses)
	}
	return all
}
