// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apply_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
)

// recorded returns the recorded version 1 requests by file name.
func recorded(tb testing.TB) map[string][]byte {
	tb.Helper()
	paths, err := filepath.Glob("testdata/orders/*.json")
	if err != nil || len(paths) == 0 {
		tb.Fatalf("no recorded orders: %v", err)
	}
	all := map[string][]byte{}
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			tb.Fatal(err)
		}
		all[strings.TrimSuffix(filepath.Base(path), ".json")] = b
	}
	return all
}

func TestRecordedOrders(t *testing.T) {
	for name, b := range recorded(t) {
		o, err := apply.Parse(b)
		if err != nil {
			t.Errorf("parse %s: %v", name, err)
			continue
		}
		conf, _, err := netconf.Parse(o.Conf)
		if err != nil || conf.Name != "k8s-pod-network" {
			t.Errorf("%s: conf %q: %v", name, o.Conf, err)
		}
		if string(o.Task) != name || o.Begun.UTC().Hour() != 16 || !strings.HasSuffix(string(o.Key), "-eth0") {
			t.Errorf("%s is read as %+v", name, o)
		}
	}
}

// Parse accepts only a known version and task, and a key that stays inside the journal directory.
func FuzzParse(f *testing.F) {
	for _, b := range recorded(f) {
		f.Add(b)
		f.Add([]byte(strings.Replace(string(b), `"key":"`, `"key":"../`, 1)))
		f.Add([]byte(strings.Replace(string(b), `"version":1`, `"version":1.0e0`, 1)))
		f.Add(b[:len(b)/2])
	}
	f.Add([]byte(`{"version":1,"task":"undo","key":"a-b","begun":"0001-01-01T00:00:00Z"}`))
	f.Add([]byte(`{"version":1,"task":"adopt","resultsDir":"/results"}`))
	f.Add([]byte(`{"version":1,"task":"adopt","resultsDir":"/results","podUID":"u"}`))

	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := apply.Parse(b)
		if err != nil {
			return
		}
		key := string(o.Key)
		switch {
		case o.Version != apply.Version:
			t.Errorf("accepted %+v", o)
		case o.Task == apply.Adopt:
			if o.PodUID == "" || o.ResultsDir == "" {
				t.Errorf("accepted %+v", o)
			}
		case o.Begun.IsZero():
			t.Errorf("accepted %+v", o)
		case o.Task != apply.Undo && o.Task != apply.Plug:
			t.Errorf("accepted task %q", o.Task)
		case key == "" || key != filepath.Base(key) || key == "." || key == "..":
			t.Errorf("accepted %q", key)
		}

		again, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		same, err := apply.Parse(again)
		if err != nil {
			t.Fatalf("parse %s: %v", again, err)
		}
		if diff := cmp.Diff(o, same); diff != "" {
			t.Error(diff)
		}
	})
}
