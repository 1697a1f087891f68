// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

const (
	guide       = "docs/migrate/multus.md"
	tableHeader = "| Difference | Reason | Off switch |\n|---|---|---|\n"
)

// row is a row of the guide's table.
type row struct {
	title  string // the bold text
	offKey string // below agent.config.cni; empty if the row has no such switch
	scope
}

func (r row) hasSwitch() bool { return r.offKey != "" }

// scope says which differences a row stands for.
type scope struct {
	applies func(workload) bool
	lines   []string // regular expressions for whole lines
}

// scopes returns the scope of each title.
func scopes() map[string]scope {
	const primary = `(10\.244\.1\.\d+|fd00:244:1::\w+)`
	return map[string]scope{
		"default-route": {
			func(w workload) bool { return strings.Contains(w.networks, "default-route") },
			[]string{`[-+]route: default .*`, `[-+]path: .*`, `[-+]network-status: \d gateway .*`},
		},
		"Replies and Services": {
			func(w workload) bool { return w.captures },
			[]string{
				`\+rule: IPv. 32765: from ` + primary + ` (fwmark 0x10000000|to (10\.244\.1\.1|fd00:244:1::1)) lookup 9479`,
				`\+route: .* dev eth0 table 9479.*`,
				`\+route: 10\.96\.0\.0/\d+ via 10\.244\.1\.1 dev eth0 proto static metric 9479`,
				`\+nftables: table inet weft-primary .*`,
				`-sysctl: /proc/sys/net/ipv4/conf/eth0/rp_filter:[01]`, `\+sysctl: /proc/sys/net/ipv4/conf/eth0/rp_filter:2`,
			},
		},
		"Announcements": {
			func(w workload) bool { return w.neighbour != "" },
			[]string{`-neighbour: lladdr ` + previousMAC, `\+neighbour: lladdr MAC\(net1\)`},
		},
		"Empty dns": {
			func(workload) bool { return true },
			[]string{`-network-status: \d dns {}`},
		},
		"Implied gateway": {
			func(w workload) bool { return w.networks == "lan-default" },
			[]string{`-network-status: 1 gateway \[".u003cnil.u003e"\]`, `\+network-status: 1 gateway \["192.0.2.1"\]`},
		},
		"Lost interfaces": {
			func(w workload) bool { return w.awaits == "InterfaceLost" },
			[]string{`\+event: InterfaceLost: .*`, `-network-status: 1 .*`},
		},
		"Host links": {
			func(w workload) bool { return w.awaits == "HostLinkDown" },
			[]string{`\+event: HostLinkDown: .*`},
		},
	}
}

func readTable(t *testing.T) (rows []row) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Cluster(t).Root(), guide))
	must(t, err)
	_, table, found := strings.Cut(string(text), tableHeader)
	if !found {
		t.Fatalf("%s has no table that starts with\n%s", guide, tableHeader)
	}
	table, _, _ = strings.Cut(table, "\n\n")
	format := regexp.MustCompile(`^\| \*\*(.+?)\.\*\* [^|]+ \| [^|]+ \| (?:.agent\.config\.cni\.(\w+)=false.|None\b[^|]*) \|$`)
	for line := range strings.SplitSeq(table, "\n") {
		m := format.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("%s: want a bold title, a reason, and a Helm value or None in the row\n%s", guide, line)
		}
		s, known := scopes()[strings.ReplaceAll(m[1], "`", "")]
		if !known {
			t.Fatalf("no workload shows the row %q of %s: it has no scope", m[1], guide)
		}
		rows = append(rows, row{m[1], m[2], s})
	}
	return rows
}

// explain returns the rows that account for a workload's differences, and an error for those that none does.
func explain(table []row, w workload, differences []string) (used []row, err error) {
	for _, r := range table {
		if !r.applies(w) {
			continue
		}
		before := len(differences)
		differences = slices.DeleteFunc(differences, regexp.MustCompile("^(?:"+strings.Join(r.lines, "|")+")$").MatchString)
		if len(differences) < before {
			used = append(used, r)
		}
	}
	if len(differences) > 0 {
		return nil, fmt.Errorf("no row explains (-Multus +Weft):\n%s", strings.Join(differences, "\n"))
	}
	return used, nil
}
