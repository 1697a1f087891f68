// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// The range goes from no free descriptor to enough for an ADD.
const minDescriptors, maxDescriptors = 3, 28

// limited runs a call with a limit of n descriptors. It must print a result or a CNI error other than
// 100.
func (f *fixture) limited(n int, verb string, env ...string) (succeeded bool) {
	f.t.Helper()
	cmd := f.command(verb, env...)
	cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", fmt.Sprintf("ulimit -n %d; exec %q", n, f.bin)}
	a := f.finish(cmd)
	var e cniError
	if len(a.stdout) > 0 || a.status != 0 {
		if err := json.Unmarshal([]byte(a.stdout), &e); err != nil {
			f.t.Errorf("%s with %d descriptors: exit %d, %v\n%s%s", verb, n, a.status, err, a.stdout, a.stderr)
		}
	}
	if e.Code == 100 || (a.status == 0) != (e.Code == 0) {
		f.t.Errorf("%s with %d descriptors: exit %d, %s%s", verb, n, a.status, a.stdout, a.stderr)
	}
	return a.status == 0
}

// wantUndone is like wantClean, but allows sweep markers, which later calls remove.
func (f *fixture) wantUndone() {
	f.t.Helper()
	if left := append(f.files(f.hold), f.files(filepath.Dir(f.record()))...); len(left) > 0 {
		f.t.Errorf("left %v", left)
	}
}

// Running out of descriptors at any point causes no internal error and no leak.
func TestFewDescriptors(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"confs in the request": func(r *fixture) { r.pod(networks, "neta") },
		"confs of the host": func(r *fixture) {
			delete(r.conf, "delegates")
			r.conf["clusterNetwork"] = "defnet"
			r.write(filepath.Join(r.conf["confDir"].(string), "10-defnet.conf"), r.json(r.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")))
			r.nad("default", "filed", "")
			r.write(filepath.Join(r.conf["confDir"].(string), "20-filed.conf"), r.json(r.delegate("pb", "cniVersion", "1.0.0", "name", "filed")))
			r.pod(networks, "filed")
		},
		"conf at a path": func(r *fixture) {
			delete(r.conf, "delegates")
			r.conf["clusterNetwork"] = filepath.Join(r.dir, "net.d", "10-defnet.conf")
			r.conf["auxiliaryCNIChainName"] = "chain"
			r.write(filepath.Join(r.dir, "net.d", "10-defnet.conf"), r.json(r.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")))
			r.write(filepath.Join(r.dir, "net.d", "chain", "10.conf"), r.json(r.delegate("pc", "cniVersion", "1.0.0", "name", "aux")))
			r.conf["logFile"] = filepath.Join(r.dir, "log")
			r.pod()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t)
			prepare(r)
			for n, enough := minDescriptors, false; !enough; n = min(n+stride(3), maxDescriptors) {
				enough = r.limited(n, "ADD")
				r.ok("DEL")
				r.wantUndone()
				r.ok("ADD")
				for _, verb := range []string{"CHECK", "STATUS", "GC", "DEL"} {
					enough = r.limited(n, verb) && enough
				}
				r.ok("DEL")
				r.wantUndone()
				if !enough && n == maxDescriptors {
					t.Fatalf("commands still fail with %d descriptors", maxDescriptors)
				}
			}
		})
	}
}

// The same holds when reading Multus' cache.
func TestFewDescriptorsAndScratch(t *testing.T) {
	r := newFixture(t)
	old := r.delegate("pb", "cniVersion", "1.0.0", "name", "old")
	scratch := filepath.Join(r.conf["cniDir"].(string), "cid1")
	for n := minDescriptors; n <= maxDescriptors; n++ {
		r.write(scratch, r.json([]any{map[string]any{"Conf": old, "Name": "old", "Bytes": base64.StdEncoding.EncodeToString([]byte(r.json(old)))}}))
		r.limited(n, "GC")
		r.limited(n, "DEL")
		r.ok("DEL")
		if _, err := os.Stat(scratch); err == nil {
			t.Errorf("%d descriptors: Multus' record is left", n)
		}
	}
}
