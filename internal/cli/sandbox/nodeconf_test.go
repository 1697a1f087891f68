// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/host/regular"
)

const macvlanConf = `{"cniVersion":"1.0.0","name":"mv","type":"macvlan","master":"eth7"}`

// nodeDir writes files into a temporary directory.
func nodeDir(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// published is the configuration that the runtime would call weft-cni with.
func published(t *testing.T, dir string) (*nodeFiles, *netconf.Conf, []netconf.Network) {
	t.Helper()
	f, err := findFiles(dir)
	require.NoError(t, err)
	list, err := f.runtimeConf("/bins")
	require.NoError(t, err)
	conf, warnings, err := netconf.Parse(list.Plugins[0].Bytes)
	require.NoError(t, err)
	require.Empty(t, warnings)
	assert.Equal(t, "weft-cni", conf.Type)
	assert.Equal(t, "/bins", conf.BinDir)
	assert.Equal(t, stateDir, conf.StateDir)
	assert.Equal(t, manifestsDir, conf.Manifests)
	assert.Empty(t, conf.Kubeconfig)
	assert.False(t, conf.AgentSocketSet, "conf.AgentSocketSet")
	assert.Equal(t, conf.Name, list.Name)
	assert.Equal(t, conf.CNIVersion, list.CNIVersion)
	return f, conf, f.networks(list)
}

func TestNodeWithoutFiles(t *testing.T) {
	dir := nodeDir(t, map[string]string{"pods.yaml": ""})
	f, conf, networks := published(t, dir)
	assert.Equal(t, "weft", conf.Name)
	assert.Equal(t, "1.1.0", conf.CNIVersion)
	assert.Equal(t, clusterFile, conf.ClusterNetwork)
	assert.Equal(t, dir, conf.ConfDir)
	assert.True(t, conf.Capabilities[annotationsCapability], "conf.Capabilities[annotationsCapability]")
	assert.Empty(t, f.pods)
	assert.Empty(t, networks)
}

func TestNodeWithMultus(t *testing.T) {
	dir := nodeDir(t, map[string]string{
		"00-multus.conflist": `{"cniVersion":"0.3.1","name":"m","plugins":[{"type":"multus-shim","kubeconfig":"/k","agentSocket":"/s",
			"clusterNetwork":"/etc/cni/net.d/10-a.conf","readinessindicatorfile":"/var/run/gone","namespaceIsolation":true,
			"defaultNetworks":["by-name","/etc/cni/net.d/10-a.conf","/etc/cni/net.d/none.conf"]}]}`,
		"10-a.conf": macvlanConf, "20-other.conf": `{"type":"multus"}`, "30-broken.conf": "{", "net.d/x.conflist": `{"name":"x","plugins":[{"type":"bridge","bridge":"br7"}]}`,
	})
	f, conf, networks := published(t, dir)
	a := filepath.Join(dir, "10-a.conf")
	assert.Equal(t, "m", conf.Name)
	assert.Equal(t, "0.3.1", conf.CNIVersion)
	assert.Equal(t, a, conf.ClusterNetwork)
	assert.Equal(t, "/var/run/gone", conf.ReadinessIndicatorFile)
	assert.True(t, conf.NamespaceIsolation, "conf.NamespaceIsolation")
	assert.Equal(t, filepath.Join(dir, "net.d"), conf.ConfDir)
	assert.Equal(t, a, f.pods)
	assert.Equal(t, []string{"by-name", a, "/etc/cni/net.d/none.conf"}, conf.DefaultNetworks)
	require.Len(t, networks, 2)
	assert.Equal(t, "mv", networks[0].Name)
	assert.Equal(t, "x", networks[1].Name)
}

// Thin Multus configurations have inline delegates.
func TestNodeWithDelegates(t *testing.T) {
	_, conf, networks := published(t, nodeDir(t, map[string]string{
		"a.conf": `{"cniVersion":"1.0.0","name":"m","type":"multus","delegates":[` + macvlanConf + `]}`,
	}))
	if conf.ClusterNetwork != "" || len(networks) != 1 || networks[0].Name != "mv" {
		t.Errorf("got %s, networks %+v", conf.Raw, networks)
	}
}

func TestFindFilesErrors(t *testing.T) {
	dir := nodeDir(t, map[string]string{"20-pods.conf": macvlanConf, "big.conf": strings.Repeat(" ", netconf.MaxBytes+1), "x.conf/y": "", "net.d": ""})
	if err := errors.Join(unix.Mkfifo(filepath.Join(dir, "10-fifo.conf"), 0o644), os.Symlink("/etc/passwd", filepath.Join(dir, "out.conf"))); err != nil {
		t.Fatal(err)
	}
	f, err := findFiles(dir)
	if err != nil {
		t.Fatal(err)
	}
	if f.pods != filepath.Join(dir, "20-pods.conf") || f.confDir != dir || len(f.errs) != 3 {
		t.Fatalf("got %+v", f)
	}
	for at, want := range []error{regular.ErrNotRegular, regular.ErrTooLarge, nil} {
		name := []string{"10-fifo.conf", "big.conf", "out.conf"}[at]
		if err := f.errs[at]; want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got the error %v, want %v with the file's name", name, err, want)
		}
	}
	if _, err := findFiles(filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}

func TestIsOwn(t *testing.T) {
	for text, want := range map[string]bool{
		`{"type":"weft-cni"}`: true,
		`{"type":"multus"}`:   true,
		`{"plugins":[{"type":"x"},{"type":"multus-shim"}]}`: true,
		`{"type":"weft-cni","plugins":[{"type":"x"}]}`:      false, // a list: its plugins count
		`{"type":"macvlan"}`:                                false,
		`{"type":7}`:                                        false,
		`{"type":null}`:                                     false,
		`{"plugins":7}`:                                     false,
		`{"plugins":[null,7,"multus",{}]}`:                  false,
		`["weft-cni"]`:                                      false,
		`{"type":"weft-cni"`:                                false,
		``:                                                  false,
	} {
		if got := isOwn([]byte(text)); got != want {
			t.Errorf("%s: %t, want %t", text, got, want)
		}
	}
}
