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

	"github.com/weftnet/weft/internal/cni/cnierr"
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
	if e.Code == cnierr.Internal || (a.status == 0) != (e.Code == 0) {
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
		"confs in the request": func(f *fixture) { f.pod(networks, "neta") },
		"confs of the host": func(f *fixture) {
			delete(f.conf, "delegates")
			f.conf["clusterNetwork"] = "defnet"
			f.write(filepath.Join(f.conf["confDir"].(string), "10-defnet.conf"), f.json(f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")))
			f.nad("default", "filed", "")
			f.write(filepath.Join(f.conf["confDir"].(string), "20-filed.conf"), f.json(f.delegate("pb", "cniVersion", "1.0.0", "name", "filed")))
			f.pod(networks, "filed")
		},
		"conf at a path": func(f *fixture) {
			delete(f.conf, "delegates")
			f.conf["clusterNetwork"] = filepath.Join(f.dir, "net.d", "10-defnet.conf")
			f.conf["auxiliaryCNIChainName"] = "chain"
			f.write(filepath.Join(f.dir, "net.d", "10-defnet.conf"), f.json(f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")))
			f.write(filepath.Join(f.dir, "net.d", "chain", "10.conf"), f.json(f.delegate("pc", "cniVersion", "1.0.0", "name", "aux")))
			f.conf["logFile"] = filepath.Join(f.dir, "log")
			f.pod()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			prepare(f)

			for n, enough := minDescriptors, false; !enough; n = min(n+stride(3), maxDescriptors) {
				enough = f.limited(n, "ADD")
				f.ok("DEL")
				f.wantUndone()
				f.ok("ADD")
				for _, verb := range []string{"CHECK", "STATUS", "GC", "DEL"} {
					enough = f.limited(n, verb) && enough
				}
				f.ok("DEL")
				f.wantUndone()
				if !enough && n == maxDescriptors {
					t.Fatalf("commands still fail with %d descriptors", maxDescriptors)
				}
			}
		})
	}
}

// The same holds when reading Multus' cache.
func TestFewDescriptorsAndScratch(t *testing.T) {
	f := newFixture(t)
	old := f.delegate("pb", "cniVersion", "1.0.0", "name", "old")
	scratch := filepath.Join(f.conf["cniDir"].(string), "cid1")
	for n := minDescriptors; n <= maxDescriptors; n++ {
		f.write(scratch, f.json([]any{map[string]any{"Conf": old, "Name": "old", "Bytes": base64.StdEncoding.EncodeToString([]byte(f.json(old)))}}))
		f.limited(n, "GC")
		f.limited(n, "DEL")
		f.ok("DEL")
		if _, err := os.Stat(scratch); err == nil {
			t.Errorf("%d descriptors: Multus' record is left", n)
		}
	}
}
