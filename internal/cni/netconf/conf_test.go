// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/tenant"
)

func TestDefaults(t *testing.T) {
	const text = `{"cniVersion":"1.0.0","name":"m","type":"weft-cni","clusterNetwork":"cn","globalNamespaces":"","multusNamespace":null}`
	got, warnings, err := netconf.Parse([]byte(text))
	if err != nil || len(warnings) > 0 {
		t.Fatalf("%v, warnings %v", err, warnings)
	}

	want := &netconf.Conf{
		CNIVersion:        "1.0.0",
		Name:              "m",
		Type:              "weft-cni",
		ClusterNetwork:    "cn",
		ConfDir:           "/etc/cni/multus/net.d",
		BinDir:            "/opt/cni/bin",
		CNIDir:            "/var/lib/cni/multus",
		GlobalNamespaces:  []string{"default"},
		SystemNamespaces:  []string{"kube-system"},
		MultusNamespace:   "kube-system",
		Log:               netconf.Log{Level: "panic", ToStderr: true, MaxAge: 5, MaxSize: 100, MaxBackups: 5, Compress: true},
		AgentSocket:       "/run/weft/agent.sock",
		StateDir:          "/var/lib/weft",
		Timeout:           90 * time.Second,
		KubeletDir:        "/var/lib/kubelet",
		DeviceInfoDir:     "/var/run/k8s.cni.cncf.io/devinfo",
		KeepPrimaryRoutes: true,
		AnnounceAddresses: true,
		Raw:               []byte(text),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("configuration (-want +got):\n%s", diff)
	}
}

// Setting a key to its documented default changes nothing.
func TestDocumentedDefaults(t *testing.T) {
	parse := func(member string) *netconf.Conf {
		t.Helper()
		conf, warnings, err := netconf.Parse([]byte(`{"name":"m","type":"weft-cni","clusterNetwork":"cn"` + member + "}"))
		if err != nil || len(warnings) > 0 {
			t.Fatalf("%s: %v, warnings %v", member, err, warnings)
		}
		conf.Raw = nil
		conf.AgentSocketSet = false
		conf.KubeletDirSet = false
		return conf
	}
	for _, k := range netconf.Keys() {
		value := k.Default
		if value == "" || strings.HasPrefix(value, "(") {
			continue
		}
		if !json.Valid([]byte(value)) {
			value = strconv.Quote(value)
		}
		if diff := cmp.Diff(parse(""), parse(fmt.Sprintf(",%q:%s", k.Name, value))); diff != "" {
			t.Errorf("%s (-real +documented):\n%s", k.Name, diff)
		}
	}
}

// everyKey sets every key to a non-default value.
const everyKey = `{"cniVersion":"1.1.0","cniVersions":["1.0.0","1.1.0"],"name":"m","type":"multus","capabilities":{"portMappings":true,"x":false},
	"runtimeConfig":{"portMappings":[{"hostPort":1.0}]},"prevResult":{"cniVersion":"1.1.0"},
	"cni.dev/valid-attachments":[{"containerID":"c","ifname":"eth0"}],"cni.dev/attachments":[],"args":{},"ipam":{},"dns":{},
	"confDir":"/c","binDir":"/b","cniDir":"/d","kubeconfig":"/k","clusterNetwork":"cn","delegates":[7],"defaultNetworks":["a","b"],
	"namespaceIsolation":true,"globalNamespaces":"x, y,","systemNamespaces":[],"multusNamespace":"mns","readinessindicatorfile":"/r",
	"retryDeleteOnError":true,"auxiliaryCNIChainName":"aux","logFile":"/l","logLevel":"DEBUG","logToStderr":false,
	"logOptions":{"maxAge":1,"maxSize":2,"maxBackups":3,"compress":false},"agentSocket":"/a","manifests":"/m","stateDir":"/s",
	"timeout":"1m30.5s","delegateLimit":3,"concurrentPlugins":["macvlan"],"announceAddresses":false,"keepPrimaryRoutes":false,"clusterRoutes":["10.244.0.0/16"],"strict":true,"forbiddenRequests":["mac"],"kubeletDir":"/kl","devicePluginDir":"/dp","deviceInfoDir":"/di","primaryConf":"/p"}`

func TestEveryKey(t *testing.T) {
	got, warnings, err := netconf.Parse([]byte(everyKey))
	if err != nil {
		t.Fatal(err)
	}

	want := &netconf.Conf{
		CNIVersion:             "1.1.0",
		Name:                   "m",
		Type:                   "multus",
		ClusterNetwork:         "cn",
		ConfDir:                "/c",
		BinDir:                 "/b",
		CNIDir:                 "/d",
		Kubeconfig:             "/k",
		DefaultNetworks:        []string{"a", "b"},
		NamespaceIsolation:     true,
		GlobalNamespaces:       []string{"x", "y"},
		SystemNamespaces:       []string{},
		MultusNamespace:        "mns",
		ReadinessIndicatorFile: "/r",
		RetryDeleteOnError:     true,
		AuxiliaryCNIChainName:  "aux",
		Capabilities:           map[string]bool{"portMappings": true, "x": false},
		RuntimeConfig:          map[string]json.RawMessage{"portMappings": json.RawMessage(`[{"hostPort":1.0}]`)},
		Log:                    netconf.Log{File: "/l", Level: "debug", MaxAge: 1, MaxSize: 2, MaxBackups: 3},
		AgentSocket:            "/a",
		AgentSocketSet:         true,
		Manifests:              "/m",
		StateDir:               "/s",
		Timeout:                90*time.Second + 500*time.Millisecond,
		DelegateLimit:          3,
		ConcurrentPlugins:      []string{"macvlan"},
		Strict:                 true,
		ForbiddenRequests:      []tenant.Request{tenant.MAC},
		KubeletDir:             "/kl",
		KubeletDirSet:          true,
		DevicePluginDir:        "/dp",
		DeviceInfoDir:          "/di",
		PrimaryConf:            "/p",
		ClusterRoutes:          []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")},
		PrevResult:             json.RawMessage(`{"cniVersion":"1.1.0"}`),
		ValidAttachments:       []netconf.ValidAttachment{{ContainerID: "c", IfName: "eth0"}},
		Raw:                    []byte(everyKey),
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Prefix{})); diff != "" {
		t.Errorf("configuration (-want +got):\n%s", diff)
	}
	if len(warnings) != 1 || warnings[0].Field != "delegates" || warnings[0].Object != "configuration m" {
		t.Errorf("warnings %v", warnings)
	}

	o, err := netconf.ParseObject([]byte(everyKey))
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, k := range netconf.Keys() {
		documented = append(documented, k.Name)
		if k.Meaning == "" {
			t.Errorf("key %s has no meaning", k.Name)
		}
	}
	if diff := cmp.Diff(o.Keys(), documented); diff != "" {
		t.Errorf("this test and the key table differ (-test +table):\n%s", diff)
	}
}

// A value of the wrong type yields an error that names the key.
func TestWrongTypes(t *testing.T) {
	for _, k := range netconf.Keys() {
		for _, wrong := range []string{"3.5", "[[]]", `"\u0000/.."`, `{"a":7}`} {
			if legal[k.Name] == wrong[:1] {
				continue
			}
			_, _, err := netconf.Parse([]byte(`{"` + k.Name + `":` + wrong + `}`))
			named := false
			for _, f := range cnierr.All(err) {
				named = named || strings.HasPrefix(f.Field, k.Name) && f.Code == cnierr.Config
			}
			if !named {
				t.Errorf("%s: %s gives %v", k.Name, wrong, err)
			}
		}
	}
}

// legal maps a key to the first byte of the test value that is valid for it.
var legal = map[string]string{
	"type": `"`, "clusterNetwork": `"`, "multusNamespace": `"`, "globalNamespaces": `"`, "logLevel": `"`,
	"runtimeConfig": "{", "prevResult": "{", "args": "{", "ipam": "{", "dns": "{", "logOptions": "{",
}

func TestConfErrors(t *testing.T) {
	cases := []struct {
		name, conf string
		want       []string // substrings of the single error
	}{
		{"empty", "", []string{"configuration: is empty"}},
		{"not JSON", `{"a":}`, []string{"configuration: is not JSON, at byte 6"}},
		{"list", "[]", []string{"configuration: is an array"}},
		{"neither", `{"name":"m"}`, []string{"configuration m: no default network"}},
		{"no delegate", `{"name":"m","delegates":[]}`, []string{"no default network"}},
		{"delegate", `{"name":"m","delegates":[{"type":"a"},{"plugins":[{"type":"a"},{"type":"/bin/sh"}]}]}`, []string{"configuration m: delegates[1].plugins[1].type", "slash"}},
		{"null delegate", `{"name":"m","delegates":[null]}`, []string{"delegates[0]: is null"}},
		{"version", `{"cniVersion":"2.0","clusterNetwork":"x"}`, []string{"cniVersion", `"2.0"`, "1.1.0"}},
		{"name", `{"name":"../x","clusterNetwork":"x"}`, []string{"name", `"../x"`}},
		{"relative path", `{"clusterNetwork":"x","stateDir":"var"}`, []string{"stateDir", `"var" is not absolute`}},
		{"timeout", `{"clusterNetwork":"x","timeout":"90"}`, []string{"timeout", `"90"`, "duration"}},
		{"no time", `{"clusterNetwork":"x","timeout":"0s"}`, []string{"timeout", `"0s"`}},
		{"limit", `{"clusterNetwork":"x","delegateLimit":-1}`, []string{"delegateLimit", "-1"}},
		{"concurrent path", `{"clusterNetwork":"x","concurrentPlugins":["a","/b"]}`, []string{"concurrentPlugins", `[1] "/b" contains a slash`}},
		{"null network", `{"clusterNetwork":"x","defaultNetworks":["a",null]}`, []string{"defaultNetworks", "[1] is null"}},
		{"empty network", `{"clusterNetwork":"x","defaultNetworks":[""]}`, []string{"defaultNetworks[0]", "is empty"}},
		{"auxiliary", `{"clusterNetwork":"x","auxiliaryCNIChainName":"a/b"}`, []string{"auxiliaryCNIChainName", `"a/b"`}},
		{"log option", `{"clusterNetwork":"x","logOptions":{"maxAge":"5"}}`, []string{"logOptions", "maxAge is a string"}},
		{"too large", `{"clusterNetwork":"x","pad":"` + strings.Repeat("x", 2<<20) + `"}`, []string{"larger than 2097152"}},
	}

	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			conf, _, err := netconf.Parse([]byte(c.conf))
			all := cnierr.All(err)
			if conf != nil || len(all) != 1 || all[0].Code != cnierr.Config {
				t.Fatalf("configuration %v, errors %v", conf, err)
			}
			for _, word := range c.want {
				if !strings.Contains(all[0].Error(), word) {
					t.Errorf("%q is not in %q", word, all[0].Error())
				}
			}
		})
	}
}

func TestConfWarnings(t *testing.T) {
	conf, warnings, err := netconf.Parse([]byte(`{"name":"m","LogFile":"/l","cniConf":"/x","name":"n","logLevel":"info",
		"defaultNetworks":["a"],"logOptions":{"maxAge":7,"localTime":true},"delegates":[{"type":"a"}],"strict":null}`))
	require.NoError(t, err)
	assert.Equal(t, "n", conf.Name)
	assert.Equal(t, "/l", conf.Log.File)
	assert.Equal(t, "panic", conf.Log.Level)
	assert.Equal(t, 7, conf.Log.MaxAge)
	assert.False(t, conf.Strict, "conf.Strict")
	assert.False(t, conf.AgentSocketSet, "conf.AgentSocketSet")
	var got []string
	for _, w := range warnings {
		got = append(got, w.Field)
	}
	assert.Equal(t, []string{"LogFile", "cniConf", "name", "logLevel", "logOptions", "defaultNetworks"}, got, "warnings")
}

func TestParseNetwork(t *testing.T) {
	conf := `{ "name":"n","cniVersion":"0.3.1", "type":"bridge","capabilities":{"ips":true},"mtu":9007199254740993 }`
	got, err := netconf.ParseNetwork([]byte("\n"+conf+"\n"), "file x")
	if err != nil {
		t.Fatal(err)
	}
	want := netconf.Network{Name: "n", CNIVersion: "0.3.1", Plugins: []netconf.Plugin{{Type: "bridge", Capabilities: map[string]bool{"ips": true}, Conf: []byte(conf)}}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("conf (-want +got):\n%s", diff)
	}
	if !got.Declares("ips") || got.Declares("mac") {
		t.Error("capabilities are lost")
	}
	got, err = netconf.ParseNetwork([]byte(`{"plugins":[ {"type":"a", "x":1.0} ,{"type":"b"}],"disableCheck":"True","disableGC":true,"loadOnlyInlinedPlugins":"false"}`), "file x")
	if err != nil {
		t.Fatal(err)
	}
	want = netconf.Network{DisableCheck: true, DisableGC: true, Plugins: []netconf.Plugin{{Type: "a", Conf: []byte(`{"type":"a", "x":1.0}`)}, {Type: "b", Conf: []byte(`{"type":"b"}`)}}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("list (-want +got):\n%s", diff)
	}
}

func TestDuplicateAndEscapedKeys(t *testing.T) {
	n, err := netconf.ParseNetwork([]byte(`{"type":"p\u0061","capabilities":{"ips":true,"dns":null,"ips":false,"\u006dac":true}}`), "file x")
	require.NoError(t, err)
	assert.Equal(t, "pa", n.Plugins[0].Type)
	assert.False(t, n.Declares("ips"), `n.Declares("ips")`)
	assert.False(t, n.Declares("dns"), `n.Declares("dns")`)
	assert.True(t, n.Declares("mac"), `n.Declares("mac")`)
}

func TestNetworkErrors(t *testing.T) {
	for text, want := range map[string]string{
		"{}":             "file x: has neither type nor plugins",
		`{"plugins":[]}`: "file x: plugins: is empty",
		`{"plugins":[` + strings.Repeat(`{"type":"pb"},`, 64) + `{"type":"pb"}]}`: "file x: plugins: has 65 plugins, at most 64",
		`{"plugins":{}}`: "plugins: is an object, expected an array",
		`{"plugins":[{"type":"a"},{"name":"b"}]}`:            "plugins[1].type: is missing",
		`{"plugins":[{"type":"a"},null]}`:                    "plugins[1]: is null",
		`{"plugins":[{"type":"multus-shim"}]}`:               `plugins[0].type: "multus-shim" would call Weft recursively`,
		`{"type":7}`:                                         "type: is a number",
		`{"type":""}`:                                        `type: "" is empty`,
		`{"type":".."}`:                                      `type: ".." is a directory`,
		`{"type":"a/b"}`:                                     `type: "a/b" contains a slash`,
		`{"type":"a\u0000"}`:                                 `type: "a\x00" contains`,
		`{"type":"a","name":"a/../b"}`:                       `name: "a/../b"`,
		`{"type":"a","name":"-a"}`:                           `name: "-a"`,
		`{"type":"a","name":1}`:                              "name: is 1, expected a string",
		`{"type":"a","cniVersion":"1.0"}`:                    `cniVersion: "1.0" is not one of`,
		`{"plugins":[{"type":"a"}],"cniVersions":["9.0.0"]}`: "cniVersions: must include one of",
		`{"type":"a","capabilities":{"x":"yes"}}`:            `capabilities: "x" is a string, expected true or false`,
		`{"plugins":[{"type":"a"}],"disableCheck":"maybe"}`:  "disableCheck: is a string, expected true or false",
	} {
		_, err := netconf.ParseNetwork([]byte(text), "file x")
		all := cnierr.All(err)
		if len(all) != 1 || all[0].Code != cnierr.Config || !strings.Contains(all[0].Error(), want) {
			t.Errorf("%s\n got %v\nwant %s", text, err, want)
		}
	}

	n, err := netconf.ParseNetwork([]byte(`{"name":"n"}`), "file x")
	if !errors.Is(err, netconf.ErrNoPlugins) || n.Name != "n" {
		t.Errorf("a list of a sub-directory: %+v, %v", n, err)
	}
}

func FuzzConf(f *testing.F) {
	f.Add([]byte(everyKey))
	f.Add([]byte(`{"cniVersion":"1.0.0","name":"m","type":"X","delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa"}]}`))
	f.Add([]byte(`{"cniVersion":"1.0.0","name":"m","clusterNetwork":"/etc/cni/net.d/10-x.conflist","capabilities":{"portMappings":true},"logOptions":{"maxAge":-1}}`))
	f.Add([]byte(`{"cniVersion":`))
	f.Fuzz(func(t *testing.T, b []byte) {
		conf, _, err := netconf.Parse(b)
		require.NotEqual(t, err == nil, conf == nil, "configuration %v, error %v", conf, err)
		checkErrors(t, err)
		if conf != nil {
			assert.Positive(t, conf.Timeout)
			assert.GreaterOrEqual(t, conf.DelegateLimit, 0)
			assert.Regexp(t, "^/", conf.StateDir)
			assert.True(t, netconf.KnownVersion(conf.CNIVersion), "netconf.KnownVersion(conf.CNIVersion)")
			if conf.ClusterNetwork == "" {
				assert.NotEmpty(t, conf.Delegates)
			}
		}
	})
}

func FuzzNetwork(f *testing.F) {
	for _, s := range []string{
		`{"cniVersion":"1.0.0","type":"pb"}`, `{"cniVersion":"1.0.0","type":"pb","args":"str"}`, `{"plugins":[]}`, `{"plugins":[{}]}`,
		`{"cniVersions":["1.0.0"],"name":"n","plugins":[{"type":"a","capabilities":{"x":true},"args":{"cni":{"a":9}}}],"disableGC":"TRUE"}`,
		`{"type":"../../bin/sh"}`, `{bad`, "null", "", `{"type":"a","capabilities":{"x":null,"\\u0078":true}}`,
	} {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := netconf.ParseNetwork(b, "file x")
		checkErrors(t, err)
		if err != nil {
			return
		}
		if n.Name != "" {
			require.NoError(t, netconf.NetworkName(n.Name))
		}
		assert.NotEmpty(t, n.Plugins)
		for _, p := range n.Plugins {
			assert.NotRegexp(t, "[/\x00]", p.Type)
			assert.NotEmpty(t, p.Type)
			assert.NotEqual(t, ".", p.Type)
			assert.NotEqual(t, "..", p.Type)
			assert.True(t, json.Valid(p.Conf), "json.Valid(p.Conf)")
			assert.Contains(t, string(b), string(p.Conf))
			var keys struct{ Capabilities json.RawMessage }
			var want map[string]bool
			require.NoError(t, json.Unmarshal(p.Conf, &keys))
			raw := keys.Capabilities
			if raw != nil {
				assert.NoError(t, json.Unmarshal(raw, &want), "accepted capabilities %s", raw)
			}
			assert.Equal(t, want, p.Capabilities, "capabilities of %s", p.Conf)
		}
	})
}

func checkErrors(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		assert.NotEmpty(t, cnierr.All(err), "the error contains no CNI error: %v", err)
	}
	for _, f := range cnierr.All(err) {
		assert.Equal(t, cnierr.Config, f.Code)
		assert.NotEmpty(t, f.Object)
		assert.NotContains(t, strings.ToLower(f.Error()), "not found")
		assert.NotContains(t, f.Error(), "\n")
	}
}

func TestNetworkName(t *testing.T) {
	for name, ok := range map[string]bool{
		"a": true, "A_b.c-9": true, "0": true, strings.Repeat("a", 255): true,
		"": false, "-a": false, ".a": false, "_a": false, "a b": false, "a/b": false, "é": false, "a\n": false, strings.Repeat("a", 256): false,
	} {
		if err := netconf.NetworkName(name); (err == nil) != ok {
			t.Errorf("NetworkName(%q) = %v, want success %t", name, err, ok)
		}
	}
}
