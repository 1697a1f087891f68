// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

func TestNamesSortAroundMultus(t *testing.T) {
	// The fifth is the name in the migration of 0.5.0, whose file an upgrade leaves behind.
	names := []string{Before, File, File + "list", After, "00-multus.conflist.weft.conflist", Beside, "00-weft.conflist"}
	if !slices.IsSorted(names) {
		t.Errorf("want this order: %q", names)
	}
}

func TestDefaultName(t *testing.T) {
	const usual = "00-weft.conflist"
	for _, c := range []struct {
		files []string
		want  string
	}{
		{[]string{"10-a.conflist"}, usual},
		{[]string{File + ".disabled", File + "list.cilium_bak"}, usual},
		{[]string{File}, Beside},
		{[]string{File + "list"}, Beside},
		{[]string{Before}, Beside}, // a rollback of the migration would install Multus again
		{[]string{After}, Beside},
		{[]string{File, usual}, usual},
		{[]string{Beside, usual}, Beside},
	} {
		dir := t.TempDir()
		for _, name := range c.files {
			if err := os.WriteFile(dir+"/"+name, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := DefaultName(dir, usual); got != c.want {
			t.Errorf("beside %q: got %s, want %s", c.files, got, c.want)
		}
	}
}

func TestIsolates(t *testing.T) {
	for keys, want := range map[string]bool{
		`"namespaceIsolation":true`:  true,
		`"NamespaceIsolation":true`:  true,
		`"namespaceIsolation":false`: false,
		`"logToStderr":true`:         false,
	} {
		if got := Isolates(Parse([]byte(`{"type":"multus",` + keys + `}`))); got != want {
			t.Errorf("%s: got %t, want %t", keys, got, want)
		}
	}
}

func TestProcess(t *testing.T) {
	for _, c := range []struct{ comm, cmdline, container, want string }{
		{"multus-daemon", "/bin/multus-daemon", "main", "multus-daemon"},
		{"thin_entrypoint", "/thin_entrypoint", "main", "thin_entrypoint"},
		{"bash", "/bin/bash\x00/entrypoint.sh", "kube-multus", "entrypoint.sh"},
		{"entrypoint.sh", "/bin/sh\x00/entrypoint.sh", "web", ""},
		{"dhcp", "/opt/cni/bin/dhcp\x00daemon", "kube-multus-dhcp", ""},
	} {
		dir := t.TempDir()
		mount := "9 8 0:1 /var/lib/kubelet/pods/u/containers/" + c.container + "/5e1f /dev/termination-log rw - ext4 /dev/a rw\n"
		err := os.CopyFS(dir, fstest.MapFS{
			"1/stat": {}, "7/comm": {Data: []byte(c.comm + "\n")}, "7/cmdline": {Data: []byte(c.cmdline)}, "7/mountinfo": {Data: []byte(mount)},
		})
		if got := Process(dir); err != nil || got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
