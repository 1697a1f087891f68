// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

// multusConf is the file that the Multus daemon generates.
const multusConf = `{"cniVersion":"1.0.0","name":"multus-cni-network","type":"multus-shim","clusterNetwork":"/host/etc/cni/net.d/10-pods.conflist",
	"capabilities":{"portMappings":true},"cniDir":"/var/lib/cni/multus","logLevel":"panic","daemonSocketDir":"/run/multus/"}`

type host struct{ *doctortest.Host }

// newMultusHost returns a host with thick Multus and one pod, ready to migrate.
func newMultusHost(t *testing.T) *host {
	t.Helper()
	h := &host{doctortest.NewHost(t)}
	h.Remove("etc/cni/net.d/00-weft.conflist")
	h.Remove("opt/cni/bin/weft-cni")
	h.Remove("var/lib/weft")
	h.Write("etc/cni/net.d/00-multus.conf", multusConf)
	h.Write("etc/cni/net.d/multus.d/daemon-config.json", `{"chrootDir":"/hostroot","cniVersion":"1.0.0","socketDir":"/host/run/multus/"}`)
	h.Program("multus-shim")
	h.scratch("c1")
	h.cached("c1", "multus-cni-network")
	return h
}

func (h *host) check() *doctor.Report {
	return Node(h.T.Context(), Options{Root: h.Dir})
}

func (h *host) scratch(id string) {
	h.T.Helper()
	conf := base64.StdEncoding.EncodeToString([]byte(doctortest.PrimaryConf))
	h.Write("var/lib/cni/multus/"+id, `[{"Conf":{},"ConfList":{},"Name":"pods","IsFilterV4Gateway":false,"IsFilterV6Gateway":false,"Bytes":"`+conf+`"}]`)
}

// cached adds a container to the runtime's result cache.
func (h *host) cached(id, network string) { h.T.Helper(); h.cachedIn(id, network, "/run/netns/"+id) }

func (h *host) cachedIn(id, network, netns string) {
	h.T.Helper()
	h.Write("var/lib/cni/results/"+network+"-"+id+"-eth0", fmt.Sprintf(
		`{"kind":"cniCacheV1","containerId":%q,"networkName":%q,"ifName":"eth0","netns":%q,"cniArgs":[["K8S_POD_NAMESPACE","ns"],["K8S_POD_NAME","old"]]}`, id, network, netns))
}

// setMultusKeys takes pairs of a key and its JSON value.
func (h *host) setMultusKeys(pairs ...string) {
	h.T.Helper()
	var conf map[string]json.RawMessage
	if err := json.Unmarshal([]byte(multusConf), &conf); err != nil {
		h.T.Fatal(err)
	}
	for i := 0; i < len(pairs); i += 2 {
		conf[pairs[i]] = json.RawMessage(pairs[i+1])
	}
	b, err := json.Marshal(conf)
	if err != nil {
		h.T.Fatal(err)
	}
	h.Write("etc/cni/net.d/00-multus.conf", string(b))
}

// published writes Weft's configuration with additional keys.
func (h *host) published(more string) {
	h.T.Helper()
	h.Write("etc/cni/net.d/00-weft.conflist", strings.Replace(doctortest.OwnConf, `"agentSocket":"SOCKET"`, more+`"agentSocket":"/run/weft/agent.sock"`, 1))
}

func TestMigrateFiles(t *testing.T) {
	const etc = "etc/cni/net.d/"

	for name, test := range map[string]struct {
		edit  func(h *host)
		wants []string
	}{
		"ready to migrate": {wants: []string{
			"ok multus conf: /etc/cni/net.d/00-multus.conf calls multus-shim", "ok multus daemon: daemon-config.json was loaded",
			"info multus keys: these Multus settings do not need to be copied to Weft: cniVersion, name, type, clusterNetwork, capabilities, daemonSocketDir",
			"ok default network: Weft uses /etc/cni/net.d/10-pods.conflist (network pods)",
			"ok multus records: 1 file in /var/lib/cni/multus, 1 of them readable",
			"ok pods from before: the runtime's CNI cache lists 1 pod attached by Multus", "ok plugins: 3 of 3", "info multus programs: multus-shim belongs to Multus", "ok multus runs: the Multus daemon is not running",
		}},
		"already migrated": {
			edit: func(h *host) { h.Remove(etc + "00-multus.conf"); h.Remove(etc + "multus.d"); h.published("") },
			wants: []string{
				"info multus conf: /etc/cni/net.d has no Multus configuration", "ok multus records: 1 file", "ok pods from before: the runtime's CNI cache lists 1 pod attached by Multus",
			},
		},
		"Multus' configuration is broken": {
			edit:  func(h *host) { h.Write(etc+"00-multus.conf", `{"type":"multus"`) },
			wants: []string{"fault multus conf: file /etc/cni/net.d/00-multus.conf", "warn default network: 00-multus.conf"},
		},
		"two of them": {
			edit:  func(h *host) { h.Write(etc+"01-multus.conf", multusConf) },
			wants: []string{"warn multus conf: file /etc/cni/net.d/01-multus.conf: is a second Multus configuration"},
		},
		"the daemon's configuration is broken": {
			edit:  func(h *host) { h.Write(etc+"multus.d/daemon-config.json", `{`) },
			wants: []string{"fault multus daemon: file /etc/cni/net.d/multus.d/daemon-config.json"},
		},
		"keys to copy": {
			edit: func(h *host) { h.setMultusKeys("namespaceIsolation", "true", "globalNamespaces", `"a,b"`) },
			wants: []string{
				"warn multus keys: 00-multus.conf: namespaceIsolation: is true and must be copied to Weft", `warn multus keys: globalNamespaces: is "a,b"`,
			},
		},
		"keys of the daemon": {
			edit: func(h *host) {
				h.Write(etc+"multus.d/daemon-config.json", `{"namespaceIsolation":true,"confDir":"/host/etc/cni/multus/net.d","perNodeCertificate":{}}`)
			},
			wants: []string{
				"warn multus keys: daemon-config.json: namespaceIsolation: is true", "warn multus keys: confDir: is /host/etc/cni/multus/net.d, a path inside the Multus container",
			},
		},
		"keys that Weft has": {
			edit: func(h *host) {
				h.setMultusKeys("namespaceIsolation", "true", "cniDir", `"/data/multus"`)
				h.published(`"namespaceIsolation":true,"cniDir":"/data/multus",`)
			},
			wants: []string{
				"ok multus keys: the same values for cniDir, namespaceIsolation", "ok multus records: 0 files in /data/multus",
				"warn pods from before: pod ns/old: sandbox c1 was attached by Multus, which has no record of it",
			},
		},
		"differing keys": {
			edit: func(h *host) {
				h.setMultusKeys("namespaceIsolation", "true", "multusNamespace", `"multus"`)
				h.published(`"namespaceIsolation":false,`)
			},
			wants: []string{
				"fault multus keys: namespaceIsolation: is true, but Weft has a different value", `warn multus keys: multusNamespace: is "multus", but Weft has a different value`,
			},
		},
		"unknown key and invalid value": {
			edit: func(h *host) { h.setMultusKeys("allowTryDeleteOnErr", "true", "readinessindicatorfile", `"x"`) },
			wants: []string{
				"warn multus keys: allowTryDeleteOnErr: is unknown to Weft", `warn multus keys: readinessindicatorfile: is "x" and must be copied to Weft`,
				`fault multus keys: readinessindicatorfile: "x" is not absolute`,
			},
		},
		"no primary": {
			edit:  func(h *host) { h.Remove(etc + "10-pods.conflist") },
			wants: []string{"fault default network: directory /etc/cni/net.d: has no configuration for the primary CNI plugin"},
		},
		"a primary that runs Multus": {
			edit: func(h *host) {
				h.Write(etc+"05-other.conflist", `{"cniVersion":"1.0.0","name":"o","plugins":[{"type":"bridge"},{"type":"multus"}]}`)
			},
			wants: []string{"fault default network: 05-other.conflist", "warn multus conf: 05-other.conflist: is a second Multus configuration"},
		},
		"another primary": {
			edit: func(h *host) {
				h.Write(etc+"05-other.conflist", `{"cniVersion":"1.0.0","name":"other","plugins":[{"type":"bridge"}]}`)
			},
			wants: []string{"warn default network: Multus' default network is /host/etc/cni/net.d/10-pods.conflist, but Weft uses /etc/cni/net.d/05-other.conflist"},
		},
		"a primary by name": {
			edit:  func(h *host) { h.setMultusKeys("clusterNetwork", `"somewhere"`) },
			wants: []string{"warn default network: Multus' default network is somewhere, which is not a file in /etc/cni/net.d"},
		},
		"delegates, thin": {
			edit: func(h *host) {
				h.setMultusKeys("type", `"multus"`, "clusterNetwork", `""`, "delegates", `[`+doctortest.PrimaryConf+`,{"cniVersion":"1.0.0","name":"all","type":"bridge"}]`)
			},
			wants: []string{"warn default network: delegates: has 2 networks", "ok default network: Weft uses /etc/cni/net.d/10-pods.conflist"},
		},
		"Multus calls Weft": {
			edit: func(h *host) {
				h.published("")
				h.setMultusKeys("clusterNetwork", `"/host/etc/cni/net.d/00-weft.conflist"`)
			},
			wants: []string{"fault default network: clusterNetwork: points to Weft's own configuration"},
		},
		"Multus calls Weft, thin": {
			edit: func(h *host) {
				h.published("")
				h.setMultusKeys("type", `"multus"`, "clusterNetwork", `""`, "delegates", `[`+doctortest.OwnConf+`]`)
			},
			wants: []string{"fault default network: delegates[0]: points to Weft's own configuration"},
		},
		"a file before Weft's": {
			edit: func(h *host) {
				h.Write(etc+"00-a.conflist", doctortest.PrimaryConf)
			},
			wants: []string{
				"fault conf name: file /etc/cni/net.d/00-a.conflist: sorts before 00-multus-weft.conflist",
				"warn default network: Weft uses /etc/cni/net.d/00-a.conflist",
			},
		},
		"broken records": {
			edit: func(h *host) {
				h.Write("var/lib/cni/multus/c2", "")
				h.Write("var/lib/cni/multus/c3", `[{"Bytes":`)
				h.Write("var/lib/cni/results/torn", `{"kind":`)
			},
			wants: []string{
				"warn multus records: file /var/lib/cni/multus/c2: is corrupt", "warn multus records: /c3: is corrupt: read cache file: unexpected end of JSON input; deleting its pod will clean up 0 attachments",
				"ok multus records: 3 files in /var/lib/cni/multus, 1 of them",
			},
		},
		"a pod without a record": {
			edit: func(h *host) {
				h.cached("c2", "multus-cni-network")
				h.cached("c3", "weft")
				h.cached("c4", "multus-cni-network")
				h.Write("var/lib/cni/multus/results/neta-c4-net1", `{"kind":"cniCacheV1","containerId":"c4","ifName":"net1","config":"`+
					base64.StdEncoding.EncodeToString([]byte(`{"name":"neta","type":"bridge"}`))+`"}`)
			},
			wants: []string{
				"warn pods from before: pod ns/old: sandbox c2 was attached by Multus, which has no record", "ok pods from before: the runtime's CNI cache lists 3 pods attached by Multus",
				"info pods from before: (c4) has no file in /var/lib/cni/multus; 1 attachment",
			},
		},
		"a pod that is gone": {
			edit: func(h *host) {
				h.Write("run/netns/c1", "")
				h.Link("../run", "var/run")
				h.cachedIn("c2", "multus-cni-network", "/var/run/netns/c2")
			},
			wants: []string{"ok pods from before: the runtime's CNI cache lists 1 pod attached by Multus"},
		},
		"plugins are missing": {
			edit:  func(h *host) { h.Remove("opt/cni/bin/portmap") },
			wants: []string{`fault plugins: "portmap"`, "ok plugins: 2 of 3"},
		},
		"CRI-O": {
			edit:  func(h *host) { h.Write("run/crio/crio.sock", "") },
			wants: []string{"warn multus programs: multus-shim: is the Multus binary, which CRI-O still calls to delete existing pods", "info conf name: 00-multus.conf sorts before " + multus.After},
		},
		"Multus beside Weft": {
			edit:  func(h *host) { h.published(""); h.Write("run/multus/multus.sock", "") },
			wants: []string{"warn multus runs: file 00-weft.conflist: a restarting Multus would take this file"},
		},
		"Multus beside Weft, with the name of 0.5.0": {
			edit: func(h *host) {
				h.Write(etc+"00-multus.conflist.weft.conflist", strings.Replace(doctortest.OwnConf, `"agentSocket":"SOCKET"`, `"readinessindicatorfile":"/run/ready"`, 1))
				h.setMultusKeys("readinessindicatorfile", `"/host/run/ready"`)
				h.Write("run/multus/multus.sock", "")
			},
			wants: []string{"info multus runs: exists", "ok multus keys: the same values for readinessindicatorfile"},
		},
		"Weft sorts before a thin Multus that embeds it": {
			edit: func(h *host) {
				h.Write(etc+multus.Before, doctortest.OwnConf)
				h.setMultusKeys("type", `"multus"`, "clusterNetwork", `""`, "delegates", `[{"name":"pods","plugins":[{"type":"weft-cni"}]}]`)
				h.Write("run/multus/multus.sock", "")
			},
			wants: []string{"ok default network: Weft uses"},
		},
		"Weft sorts before Multus on CRI-O": {
			edit:  func(h *host) { h.Write(etc+multus.Before, doctortest.OwnConf); h.Write("run/crio/crio.sock", "") },
			wants: []string{"warn conf order: when CRI-O restarts", "warn multus programs: multus-shim"},
		},
		"SELinux": {
			edit:  func(h *host) { h.Write("sys/fs/selinux/enforce", "1") },
			wants: []string{"info selinux: the node enforces SELinux"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newMultusHost(t)
			if test.edit != nil {
				test.edit(h)
			}
			doctortest.Expect(t, h.check(), test.wants...)
		})
	}
}

func TestMigrateExplicitPaths(t *testing.T) {
	h := newMultusHost(t)
	h.scratch("c2")
	h.Write("copy/daemon.json", `{"multusNamespace":"multus"}`)
	c := Node(t.Context(), Options{
		Root: h.Dir, ConfDir: "/etc/cni/net.d", BinDir: "/opt/cni/bin",
		CNIDir:     "/var/lib/cni/multus",
		DaemonConf: "/copy/daemon.json",
	})
	doctortest.Expect(t, c, "ok multus records: 2 files", `warn multus keys: file /copy/daemon.json: multusNamespace: is "multus"`)
	i := slices.IndexFunc(c.Checks, func(c doctor.Check) bool { return c.Field == "multusNamespace" })
	if i < 0 || c.Checks[i].Object != "file /copy/daemon.json" {
		t.Errorf("object or field is missing: %+v", c.Checks)
	}
	c = Node(t.Context(), Options{Root: h.Dir, DaemonConf: "/copy/none.json"})
	if seen := strings.Join(c.Unseen, "\n"); !strings.Contains(seen, h.Dir+"/copy/none.json: ") || !strings.Contains(seen, "networks and pods") {
		t.Errorf("unseen: %q", c.Unseen)
	}
}

// fakeCluster serves NADs and pods.
type fakeCluster struct {
	nads, pods []string
	selected   string
	err        error
}

func (c *fakeCluster) list(plural, fields string) ([]string, error) {
	if plural == "pods" {
		c.selected = fields
		return c.pods, c.err
	}
	return c.nads, c.err
}

func TestMigrateClusterObjects(t *testing.T) {
	nad := func(name, config string) string {
		return fmt.Sprintf(`{"metadata":{"namespace":"ns","name":%q},"spec":{"config":%q}}`, name, config)
	}
	pod := func(name, networks, phase string) string {
		return fmt.Sprintf(`{"metadata":{"namespace":"ns","name":%q,"uid":"u","annotations":{"k8s.v1.cni.cncf.io/networks":%q}},"spec":{"nodeName":"n1"},"status":{"phase":%q}}`, name, networks, phase)
	}

	h := newMultusHost(t)
	h.Write("etc/cni/multus/net.d/10-filed.conf", `{"cniVersion":"1.0.0","name":"filed","type":"bridge"}`)
	run := func(c *fakeCluster) *doctor.Report {
		return Node(t.Context(), Options{Root: h.Dir, API: doctortest.ServeAPI(t, c.list, doctortest.AllowAll), NodeName: "n1"})
	}

	good := &fakeCluster{
		nads: []string{nad("neta", `{"cniVersion":"1.0.0","type":"bridge","ipam":{"type":"host-local"}}`), nad("filed", "")},
		pods: []string{pod("a", "neta,filed", "Running"), pod("done", "[null]", "Succeeded"), `{"metadata":{"namespace":"ns","name":"plain"},"spec":{}}`},
	}
	doctortest.Expect(t, run(good), "ok networks: Weft accepts 2 of 2", "ok pods: Weft accepts 1 of 1", "ok plugins: 3 of 3")
	if good.selected != "spec.nodeName=n1" {
		t.Errorf("pods were selected by %q", good.selected)
	}
	good.pods = []string{pod("a", `[{"name":"neta","default-route":["10.0.0.1"]}]`, "Running")}
	doctortest.Expect(t, run(good), "warn default-route: but Weft replaces it")

	bad := &fakeCluster{
		nads: []string{nad("neta", `{"type":"a/b"}`), nad("netd", `{"cniVersion":"1.0.0","type":"vlan","ipam":{"type":"dhcp"}}`)},
		pods: []string{pod("a", `[{"name":"netd","interface":"eth0"}]`, "Running")},
	}
	doctortest.Expect(t, run(bad), "fault networks: NetworkAttachmentDefinition ns/neta", "fault pods: pod ns/a", "warn dhcp: /run/cni/dhcp.sock",
		`warn plugins: "vlan"`, `warn plugins: "dhcp"`, "ok networks: Weft accepts 1 of 2", "ok pods: Weft accepts 0 of 1")

	h.Write("run/cni/dhcp.sock", "")
	h.Program("dhcp")
	h.Program("vlan")
	bad.nads = bad.nads[1:]
	bad.pods = nil
	doctortest.Expect(t, run(bad), "ok dhcp: /run/cni/dhcp.sock exists")

	c := run(&fakeCluster{err: errors.New("not for you")})
	if seen := strings.Join(c.Unseen, "\n"); !strings.Contains(seen, "networks and pods: ") || !strings.Contains(seen, "not for you") {
		t.Errorf("unseen: %q", c.Unseen)
	}
}

// The daemon's socket counts whether it is live or stale.
func TestMigrateDetectsSocket(t *testing.T) {
	h := newMultusHost(t)
	wantFinding := func(want string) {
		t.Helper()
		var got []string
		for _, c := range h.check().Checks {
			if c.Check == checks.MultusRuns {
				got = append(got, c.Result+": "+c.Text)
			}
		}
		if len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	wantFinding("ok: the Multus daemon is not running")
	h.Write("run/multus/x", "")
	l, err := net.Listen("unix", h.Path("run/multus/multus.sock"))
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	wantFinding("info: /run/multus/multus.sock accepts connections")
	l.Close() // leaves a stale socket
	wantFinding("info: /run/multus/multus.sock exists")
	h.Remove("run/multus")
	wantFinding("ok: the Multus daemon is not running")
}

// The kernel names a script's process after the script.
func TestMigrateDetectsProcess(t *testing.T) {
	h := doctortest.NewHost(t)
	start := func(name string) {
		t.Helper()
		h.Write(name, "#!/bin/sh\necho\nread x\n")
		if err := os.Chmod(h.Path(name), 0o755); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(h.Path(name))
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := out.Read(make([]byte, 1)); err != nil { // wait until it runs
			t.Fatal(err)
		}
		t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
	}

	start("multus-daemon")
	m := &migration{NodeDoctor: &doctor.NodeDoctor{Report: doctor.NewReport()}}
	m.checkMultusRunning(h.Path("no.sock"))

	if got := m.Checks[0].Text; !strings.Contains(got, "the Multus process") {
		t.Errorf("beside a process multus-daemon: %q", got)
	}
}

func TestMigrateRemedies(t *testing.T) {
	const etc = "etc/cni/net.d/"
	for _, c := range []struct {
		finding, remedy string
		edit            func(*host)
	}{
		{"warn multus keys: confDir", "cni.networkConfDir: ", func(h *host) { h.setMultusKeys("confDir", `"/networks"`) }},
		{"warn multus keys: namespaceIsolation", "cni.globalNamespaces", func(h *host) { h.setMultusKeys("namespaceIsolation", "true") }},
		{"fault cilium: 00-weft.conflist", "cni.exclusive=false", func(h *host) { h.Write(etc+"00-weft.conflist.cilium_bak", doctortest.OwnConf) }},
		{"warn multus conf: istio-cni", "restart the plugin's installer", func(h *host) {
			h.Remove(etc + "00-multus.conf")
			h.Write(etc+"00-multus.conflist", `{"cniVersion":"1.0.0","name":"m","plugins":[`+multusConf+`,{"type":"istio-cni"}]}`)
		}},
		{"warn plugins: cloud-ipam", "implements this IPAM type", func(h *host) {
			h.Write(etc+"10-pods.conflist", strings.Replace(doctortest.PrimaryConf, "host-local", "cloud-ipam", 1))
		}},
	} {
		h := newMultusHost(t)
		c.edit(h)
		report := h.check()
		doctortest.Expect(t, report, c.finding)
		if !slices.ContainsFunc(report.Checks, func(check doctor.Check) bool { return strings.Contains(check.Remedy, c.remedy) }) {
			t.Errorf("%s: no remedy contains %q", c.finding, c.remedy)
		}
	}
}

func TestMigrateFindsTheDistribution(t *testing.T) {
	for _, platform := range []string{"generic", "k3s", "microk8s", "k0s", "gke"} {
		confDir, binDir := doctor.Directories(platform)
		h := &doctortest.Host{T: t, Dir: t.TempDir()}
		h.Write("etc/cni/net.d/87-podman.conflist", `{"cniVersion":"1.0.0","name":"podman","plugins":[{"type":"bridge"}]}`)
		h.Write(path.Join(confDir, "10-pods.conflist"), doctortest.PrimaryConf)
		h.Write(path.Join(confDir, "00-multus.conf"), `{"cniVersion":"1.0.0","name":"m","type":"multus","cniConf":"/host/x","delegates":[`+doctortest.PrimaryConf+`]}`)
		for _, name := range []string{"bridge", "host-local", "portmap"} {
			h.Write(path.Join(binDir, name), "")
			h.Chmod(path.Join(binDir, name), 0o755)
		}
		doctortest.Expect(t, Node(t.Context(), Options{Root: h.Dir}),
			"ok default network: "+confDir+"/10-pods.conflist", "ok plugins: 3 of 3 required plugins are in "+binDir)
	}

	h := newMultusHost(t)
	k3s, _ := doctor.Directories("k3s")
	h.Write(path.Join(k3s, "10-flannel.conflist"), doctortest.PrimaryConf) // a leftover
	doctortest.Expect(t, h.check(), "ok default network: Weft uses /etc/cni/net.d/10-pods.conflist")
	h.Write("etc/kubernetes/cni/net.d/00-multus.conf", multusConf)
	doctortest.Expect(t, h.check(), "fault platform: OpenShift")
}
