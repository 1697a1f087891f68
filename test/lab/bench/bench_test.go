// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestQuantile(t *testing.T) {
	var times []time.Duration
	for i := range 200 {
		times = append(times, time.Duration(200-i)*time.Millisecond)
	}
	for q, want := range map[float64]float64{0: 1, 0.5: 100, 0.99: 198, 1: 200} {
		if got := quantile(times, q); got != want {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
}

func TestTableShowsLossesAndMissedTargets(t *testing.T) {
	type values = map[column]float64
	for want, r := range map[string]row{
		"| 8 | 10 |  |  | 1 | 0.80 | ratio ≤ 0.8 | met |":           row{Values: values{weft: 8, thick: 10, alone: 1}}.ratioLimit(0.8),
		"| 0.90 | ratio ≤ 0.8 | **missed**, **Thin Multus wins** |": row{Values: values{weft: 9, thick: 10, thin: 8}}.ratioLimit(0.8),
		"| 1.20 |  | **missed**, **Thick Multus wins** |":           {Values: values{weft: 12, thick: 10}},
		"| 0.50 |  | **missed**, **Previous release wins** |":       {Values: values{weft: 12, thick: 24, previous: 10}},
		"| 1.04 |  | **Thick Multus wins** |":                       {Values: values{weft: 104, thick: 100}},
		"| 1.00 |  |  |":                                            {Values: values{weft: 60.71, thick: 60.7}},
		"| 9.00 | ratio ≥ 10 | **missed** |":                        row{Values: values{weft: 9, whereabouts: 1}}.higherIsBetter().ratioLimit(10),
		"|  | ratio ≥ 10 | **missed** |":                            weftRow("", "", 99).higherIsBetter().ratioLimit(10),
		"| ≤ 1,024 MiB | **missed** |":                              newRow("", "MiB").limit(1024),
		"| 0 | **missed** |":                                        weftRow("", "", 0.1).limit(0),
	} {
		if got := table([]row{r}); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("the table does not end in %q:\n%s", want, got)
		}
	}
}

func TestOnlyAWholeRunIsPublished(t *testing.T) {
	for name, c := range map[string]struct {
		parts            string
		limit            float64
		err              error
		fails, published bool
	}{
		"whole":         {parts: "single,burst", limit: 1, published: true},
		"missed target": {parts: "single,burst", limit: 0, fails: true, published: true},
		"partial":       {parts: "single", limit: 1},
		"failed part":   {parts: "single,burst", limit: 1, err: errors.New("broken"), fails: true},
	} {
		reports := func(name string, err error) part {
			return part{name, func(b *bench, _ context.Context) error {
				b.add(weftRow("<"+name+">", "ms", 1).limit(c.limit).charted())
				return err
			}}
		}

		dir := t.TempDir()
		o, err := parseFlags([]string{"-docs", dir, "-parts", c.parts})
		if err != nil {
			t.Fatal(err)
		}
		err = (&bench{options: o, busy: using(0)}).measure(t.Context(), "host", []part{reports("single", c.err), reports("burst", nil)})
		files, _ := os.ReadDir(dir)
		if (err != nil) != c.fails || (len(files) > 0) != c.published {
			t.Errorf("%s: error %v, files %v; want %+v", name, err, files, c)
		}
		if !c.published {
			continue
		}

		var svg struct {
			Rects []struct{} `xml:"rect"`
		}
		content, _ := os.ReadFile(filepath.Join(dir, "performance.svg"))
		if err := xml.Unmarshal(content, &svg); err != nil || len(svg.Rects) != 3 {
			t.Errorf("%s: want a background and two bars (error %v):\n%s", name, err, content)
		}
	}
}

func TestNewestRelease(t *testing.T) {
	for changelog, want := range map[string]string{
		"# Changelog\n\n## 1.2.0\n\n## 1.1.0\n":      "1.2.0",
		"# Changelog\n\n## Unreleased\n\n## 1.2.0\n": "after 1.2.0",
	} {
		if got := newestRelease([]byte(changelog)); got != want {
			t.Errorf("newestRelease(%q) = %q, want %q", changelog, got, want)
		}
	}
}

func TestPageNamesOneCommitAndLeadsWithChartMainRowsAndMisses(t *testing.T) {
	dir := t.TempDir()
	r := report{Version: "1.2.0 (commit 0123abcd)", Parts: map[string]results{
		"single": {Rows: []row{weftRow("<other>", "", 1).limit(0.5)}},
		"burst":  {Rows: []row{weftRow("<main>", "", 1).charted()}},
	}}
	if err := r.save(dir); err != nil {
		t.Fatal(err)
	}
	page, _ := os.ReadFile(filepath.Join(dir, "performance.md"))
	want := []string{"performance.svg", "commit 0123abcd", "<main>", "- <other>", "target: ≤ 0.5", "<other>"}
	if got := regexp.MustCompile(`commits? [0-9a-f]{7,}|`+strings.Join(want, "|")).FindAllString(string(page), -1); !slices.Equal(got, want) {
		t.Errorf("the page has %q, want %q", got, want)
	}
}

func TestPublishedPageHasEveryPartAndMatchesItsResults(t *testing.T) {
	const docs = "../../../docs/development"
	var r report
	stored, err := os.ReadFile(filepath.Join(docs, "performance.json"))
	if err := errors.Join(err, json.Unmarshal(stored, &r)); err != nil {
		t.Fatal(err)
	}
	for _, p := range parts() {
		if len(r.Parts[p.name].Rows) == 0 {
			t.Errorf("part %s has no results; run make bench", p.name)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "performance.json"), stored, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := rewritePage(dir); err != nil {
		t.Fatal(err)
	}
	want, _ := os.ReadFile(filepath.Join(dir, "performance.md"))
	if got, err := os.ReadFile(filepath.Join(docs, "performance.md")); err != nil || !slices.Equal(got, want) {
		t.Errorf("performance.md differs from page.tmpl with the stored results (%v); want:\n%s", err, want)
	}
}

// using returns each number of busy cores in turn, and then repeats the last.
func using(cores ...float64) func(context.Context) (float64, error) {
	return func(context.Context) (float64, error) {
		if len(cores) > 1 {
			defer func() { cores = cores[1:] }()
		}
		return cores[0], nil
	}
}

func TestOnlyAnIdleHostIsPublished(t *testing.T) {
	for name, c := range map[string]struct {
		flags               []string
		cores               []float64
		measured, published bool
	}{
		"becomes idle": {nil, []float64{2, 0.5, 0.05}, true, true},
		"stays busy":   {[]string{"-idle=1ns"}, []float64{0.5}, false, false},
		"only prints":  {[]string{"-docs="}, []float64{2}, true, false},
	} {
		dir := t.TempDir()
		measured := false
		o, err := parseFlags(append([]string{"-docs", dir, "-parts=single"}, c.flags...))
		require.NoError(t, err)
		err = (&bench{options: o, busy: using(c.cores...)}).measure(t.Context(), "host",
			[]part{{"single", func(*bench, context.Context) error { measured = true; return nil }}})
		page, _ := os.ReadFile(filepath.Join(dir, "performance.md"))
		published := strings.Contains(string(page), "0.05 cores")
		assert.Equal(t, c.measured, measured, name)
		assert.Equal(t, c.measured, err == nil, name)
		assert.Equal(t, c.published, published, name)
		if !published {
			assert.Nil(t, page, name)
		}
	}
}

func TestBusyTicks(t *testing.T) {
	if got := busyTicks([]byte("cpu  1 2 4 1000 2000 8 16 32 64 0\ncpu0 1 2 4\n")); got != 63 {
		t.Errorf("got %d, want 63: all but idle, iowait and guest time, which user time includes", got)
	}
}

func TestBadFlags(t *testing.T) {
	for _, arg := range []string{"-parts=single,other", "-runs=0", "-warmup=-1", "-window=0"} {
		if _, err := parseFlags([]string{arg}); err == nil {
			t.Errorf("%s was accepted", arg)
		}
	}
}

func TestCountRequests(t *testing.T) {
	line := func(user, node, resource string) string {
		return fmt.Sprintf(`{"user":{"username":%q,"extra":{"authentication.kubernetes.io/node-name":[%q]}},"objectRef":{"resource":%q}}`+"\n",
			"system:serviceaccount:kube-system:"+user, node, resource)
	}
	log := line("weft-agent", "n1", "pods") + line("weft-agent", "n1", "addressleases") + line("whereabouts", "n1", "leases") +
		line("weft-agent", "n2", "addressleases") + `{"user":`
	if got, err := countRequests([]byte(log), "n1"); err != nil || got != (requestCount{all: 3, ipam: 2}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestCountAttached(t *testing.T) {
	pods := make([]corev1.Pod, 4)
	for i, status := range []string{"", `[{"default":true,"ips":["10.0.0.1"]},{}]`, `[{"ips":["10.1.0.1"]}]`, `[{"ips":["10.1.0.1"]}]`} {
		pods[i].Name = fmt.Sprint(i)
		pods[i].Annotations = map[string]string{"k8s.v1.cni.cncf.io/network-status": status}
	}
	if got, err := countAttached(pods[:3], 1, true); got != 1 || err != nil {
		t.Errorf("got %d, %v; want 1 attached pod", got, err)
	}
	if _, err := countAttached(pods, 1, true); err == nil {
		t.Error("a duplicate address was accepted")
	}
}

func TestResidentPages(t *testing.T) {
	for flags, want := range map[int]int{0x400000: 321, 0x400040: 0} {
		if got := residentPages(fmt.Sprintf("7 (a) b) R 1 7 7 0 -1 %d 90 0 0 0 0 0 0 0 20 0 1 0 5000 3000000 321 99", flags)); got != want {
			t.Errorf("flags %#x: %d pages, want %d", flags, got, want)
		}
	}
}

func TestMetric(t *testing.T) {
	const output = "BenchmarkA-2 \t1\t9 ns/op\t1.5 x/moves\n    log: 7 x/moves\nBenchmarkA-2 \t1\t8 ns/op\t1.25 x/moves\nPASS\n"
	if got := metric(output, "x/moves"); !slices.Equal(got, []float64{1.5, 1.25}) {
		t.Errorf("got %v", got)
	}
}

func TestFileSystem(t *testing.T) {
	const mounts = `21 1 254:0 / / rw,relatime - ext4 /dev/vda rw
22 21 0:20 / /tmp rw - tmpfs tmpfs rw
23 21 254:1 / /data rw shared:5 master:2 - xfs /dev/vdb rw
24 23 0:21 / /data rw - btrfs /dev/vdc rw
garbage
`
	for dir, want := range map[string]string{
		"/":           "ext4",
		"/srv/x":      "ext4",
		"/tmp":        "tmpfs",
		"/tmp/a/b":    "tmpfs",
		"/tmpfile":    "ext4",
		"/data/state": "btrfs",
	} {
		if got := fileSystem(mounts, dir); got != want {
			t.Errorf("%s is on %q, want %q", dir, got, want)
		}
	}
	if got := fileSystem("", "/"); got != "" {
		t.Errorf("no mounts: %q", got)
	}
}

func TestCPUModel(t *testing.T) {
	if got := cpuModel([]byte("processor\t: 0\nmodel name\t: Some CPU: fast\nmodel name\t: other\n")); got != "Some CPU: fast" {
		t.Errorf("got %q", got)
	}
	if got := cpuModel([]byte("processor\t: 0\n")); got != "" {
		t.Errorf("got %q", got)
	}
}

// A shell that only waits for a busy child has little CPU time of its own.
func TestExitTimes(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `(i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done); exit 0`)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	own, descendants, err := exitTimes(cmd.Process.Pid)
	if !slices.Contains(childrenOf(os.Getpid()), cmd.Process.Pid) {
		t.Error("the child is not listed")
	}
	if err := errors.Join(err, cmd.Wait()); err != nil {
		t.Fatal(err)
	}
	total := milliseconds(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime())
	if own <= 0 || own >= descendants || math.Abs(own+descendants-total) > 1 {
		t.Errorf("got %v ms and %v ms of the descendants, of %v ms in all", own, descendants, total)
	}
	if waited, err := childrenTime(os.Getpid()); err != nil || waited < total-20 {
		t.Errorf("the children used %v ms (error %v), want at least %v", waited, err, total)
	}
}

func TestCPUFigures(t *testing.T) {
	now := []usage{usage{30, 140, 20, 70}.perPod(usage{10, 20, 10, 10}, 2), {40, 0, 20, 0}, {9, 61, 6, 31}}
	before := []usage{{CNI: 10}, {CNI: 20, Daemon: 20}, {Daemon: 3}}
	if got := ownRatio(now, before); got != 1.5 {
		t.Errorf("got the ratio %v, want 1.5, the median of the runs' ratios", got)
	}
	if got, want := cpuTable(map[column]usage{weft: medianUsage(now)}), "| Weft | 10.0 | 60.0 | 6.0 | 30.0 |\n"; !strings.HasSuffix(got, want) {
		t.Errorf("the table does not end in %q:\n%s", want, got)
	}
}
