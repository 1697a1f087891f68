// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// Migrate checks a node before, during or after a migration from Multus. A fault blocks the migration;
// a warning is a difference in behaviour.
func Migrate(ctx context.Context, o Options) *Report {
	d := &doctor{Options: o, Report: newReport(), root: hostRoot(o.Root)}
	_ = d.queryAgent(ctx) // there is no agent before the migration
	if _, err := os.Stat(d.root.path(openShiftConf)); err == nil {
		d.add(ResultFault, "platform", openShiftText, "keep Multus on this cluster")
		return d.Report
	}
	d.readConfs()
	d.choosePaths()
	d.findAliases()
	m := &migration{doctor: d, cniDir: o.CNIDir, needs: needs{}}
	m.readMultus()
	m.readDaemon()
	m.checkKeys()
	m.checkDefaultNetwork()
	m.checkNames()
	m.checkOrderForCRIO()
	m.checkCilium()
	m.checkIsolation(m.keys)
	m.checkMultusCache()
	m.checkSandboxes()
	m.checkObjects(ctx)
	m.findPlugins(m.needs)
	m.checkBinaries()
	m.checkMultusRunning("/run/multus/multus.sock")
	m.checkSELinux()
	return m.Report
}

// openShiftConf is where OpenShift's network operator puts Multus' file.
const openShiftConf = "/etc/kubernetes/cni/net.d/" + multus.File

// migration adds Multus' configuration to a doctor.
type migration struct {
	*doctor
	file   string          // Multus' first configuration file, or ""
	keys   *netconf.Object // its keys, overridden by the daemon's configuration
	from   map[string]string
	cniDir string
	needs  needs
}

// readMultus reads the first Multus configuration and warns about others.
func (m *migration) readMultus() {
	const check = "multus conf"
	m.keys, m.from = &netconf.Object{}, map[string]string{}
	for _, c := range m.files {
		path := filepath.Join(m.ConfDir, c.name)
		switch {
		case c.err != nil && strings.Contains(c.name, "multus"):
			m.addAt(ResultFault, check, "file "+path, "", output.FirstError(c.err), "fix the file, or delete it if it is no longer used")
		case !c.multus() || c.alias:
		case m.file != "":
			m.addAt(ResultWarn, check, "file "+path, "", "is a second Multus configuration, in addition to "+m.file, "delete both files when you remove Multus")
		default:
			m.file = path
			m.keys.Merge(c.own) // a copy, because readDaemon modifies it
			for _, key := range c.own.Keys() {
				m.from[key] = "file " + path
			}
			m.ok(check, "%s calls %s", path, strings.Join(c.types, ", "))
			m.checkChained(path, c.types)
		}
	}
	if m.file == "" {
		m.info(check, "%s has no Multus configuration", m.ConfDir)
	}
}

// daemonPath is the Multus daemon's configuration file, relative to confDir.
const daemonPath = "multus.d/daemon-config.json"

// readDaemon merges the daemon's configuration into m.keys.
func (m *migration) readDaemon() {
	const check = "multus daemon"
	path := cmp.Or(m.DaemonConf, filepath.Join(m.ConfDir, daemonPath))
	b, err := m.readFile(path)
	if err != nil {
		if shim, _ := m.keys.Get("type"); string(shim) == `"multus-shim"` || m.DaemonConf != "" {
			m.skip("the Multus daemon's settings: %s%s: %v (if they are in a ConfigMap, weft doctor --migrate --cluster reads them)", string(m.root), path, err)
		}
		return
	}
	o, err := netconf.ParseObject(b)
	if err != nil {
		m.addAt(ResultFault, check, "file "+path, "", err.Error(), "fix the file so that its settings can be checked")
		return
	}
	m.ok(check, "%s was loaded", path)
	for _, key := range o.Keys() {
		value, _ := o.Get(key)
		m.keys.Set(key, value)
		m.from[key] = "file " + path
	}
}

// daemonKeys configure only the Multus daemon and shim. Thin Multus writes cniConf, but never reads it.
var daemonKeys = []string{
	"chrootDir", "socketDir", "daemonSocketDir", "perNodeCertificate", "connectionLimit", "metricsPort", "enablePprof", "multusConfigFile",
	"cniConfigDir", "multusAutoconfigDir", "multusMasterCNI", "forceCNIVersion", "overrideNetworkName", "cniConf",
}

// checkKeys reports which Multus settings must be copied to the agent.
func (m *migration) checkKeys() {
	const check = "multus keys"
	own := m.weftKeys()
	var idle, carried []string
	for _, key := range m.keys.Keys() {
		raw, _ := m.keys.Get(key)
		switch {
		case slices.Contains(daemonKeys, key), slices.Contains(ownKeys, key):
			idle = append(idle, key)
		case !slices.ContainsFunc(netconf.Keys(), func(k netconf.Key) bool { return k.Name == key }):
			m.addAt(ResultWarn, check, m.from[key], key, "is unknown to Weft and to Multus v4.3", "check the spelling; Weft ignores it with a warning")
		case isDefault(key, string(raw)):
		case m.compareKey(check, key, string(raw), own):
			carried = append(carried, key)
		}
	}
	m.checkValues(check)
	if len(carried) > 0 {
		m.ok(check, "Weft has the same values for %s", strings.Join(carried, ", "))
	}
	if len(idle) > 0 {
		m.info(check, "these Multus settings do not need to be copied to Weft: %s", strings.Join(idle, ", "))
	}
}

// ownKeys are set by the agent itself or covered by other checks.
var ownKeys = []string{"cniVersion", "name", "type", "capabilities", "kubeconfig", "delegates", "clusterNetwork", "runtimeConfig", "prevResult", "args", "ipam", "dns"}

// weftKeys returns Weft's published configuration, or nil.
func (m *migration) weftKeys() *netconf.Object {
	for _, c := range m.files {
		if c.own != nil && c.weft() {
			return c.own
		}
	}
	return nil
}

// isDefault reports whether raw is Weft's default for key.
func isDefault(key, raw string) bool {
	if raw == "null" || raw == `""` {
		return true
	}
	for _, k := range netconf.Keys() {
		if k.Name == key && k.Default != "" {
			return strings.TrimSuffix(strings.Trim(compact(raw), `"`), "/") == k.Default
		}
	}
	return false
}

// compact removes all white space. The values it is used for have none inside strings.
func compact(raw string) string { return strings.Join(strings.Fields(raw), "") }

// criticalKeys must match: otherwise isolation is lost, or Multus' pods cannot be cleaned up.
var criticalKeys = []string{"namespaceIsolation", "cniDir"}

// compareKey reports whether Weft has the same value for key, and adds a finding if not.
func (m *migration) compareKey(check, key, raw string, own *netconf.Object) bool {
	remedy := fmt.Sprintf("set cni.%s: %s in the agent's configuration", agentKey(key), compact(raw))
	if path := strings.Trim(raw, `"`); strings.HasPrefix(path, "/host/") || strings.HasPrefix(path, "/hostroot/") {
		if own != nil && own.Text(key) != "" && strings.HasSuffix(filepath.Clean(path), own.Text(key)) {
			return true
		}
		m.addAt(ResultWarn, check, m.from[key], key, "is "+path+", a path inside the Multus container",
			"set cni."+agentKey(key)+" in the agent's configuration to the corresponding host path")
		return false
	}
	if own == nil {
		m.addAt(ResultWarn, check, m.from[key], key, "is "+compact(raw)+" and must be copied to Weft", remedy)
		return false
	}
	if have, ok := own.Get(key); ok && compact(string(have)) == compact(raw) {
		return true
	}
	result := faultIf(slices.Contains(criticalKeys, key))
	m.addAt(result, check, m.from[key], key, "is "+compact(raw)+", but Weft has a different value", remedy)
	return false
}

// checkValues reports Multus settings that Weft would reject.
func (m *migration) checkValues(check string) {
	if m.file == "" {
		return
	}
	conf, _, err := netconf.Parse(m.keys.Bytes())
	if conf != nil {
		m.cniDir = cmp.Or(m.cniDir, conf.CNIDir)
	}
	for _, f := range cnierr.All(err) {
		if !strings.HasPrefix(f.Field, "delegates") {
			m.addAt(ResultFault, check, cmp.Or(m.from[f.Field], "file "+m.file), f.Field, f.Text, "correct the value before copying it to Weft")
		}
	}
}

// checkNames checks that Weft's file will sort first once Multus' is removed.
func (m *migration) checkNames() {
	const check = "conf name"
	name := migrationConfName(m.runsCRIO())
	for _, c := range m.files {
		if c.weft() && !c.multus() {
			name = c.name
			break
		}
	}
	for _, c := range m.files {
		switch {
		case c.name >= name:
		case c.multus() && !c.alias:
			m.info(check, "%s sorts before %s: the runtime calls Multus until that file is gone", c.name, name)
		case !c.weft() && !strings.Contains(c.name, "multus"):
			m.addAt(ResultFault, check, "file "+filepath.Join(m.ConfDir, c.name), "", "sorts before "+name+": the runtime will use it instead of Weft once Multus' file is removed",
				"set cni.confName of the agent to a name that sorts earlier")
		}
	}
}

// checkBinaries reports whether the multus binaries have been replaced by weft-cni.
func (m *migration) checkBinaries() {
	const check = "multus programs"
	for _, name := range []string{"multus", "multus-shim"} {
		at, err := m.root.findPlugin(name, m.BinDir)
		switch {
		case err != nil:
		case m.isWeft([]string{name}):
			m.ok(check, "%s is a copy of weft-cni", at)
		case m.runsCRIO():
			m.addAt(ResultWarn, check, "file "+at, "", "is the Multus binary, which CRI-O still calls to delete existing pods",
				"once Multus' DaemonSet is gone from the node, put weft-cni in its place: docs/migrate/multus.md")
		default:
			m.info(check, "%s belongs to Multus and is unused while Weft's CNI configuration sorts first", at)
		}
	}
}

// checkMultusRunning reports whether Multus runs, and warns if it could mistake Weft's file for the primary network.
func (m *migration) checkMultusRunning(socket string) {
	const check = "multus runs"
	running := ""
	at := m.root.path(socket)
	if _, err := os.Lstat(at); err == nil {
		running = socket + " exists"
	}
	if conn, err := net.DialTimeout("unix", at, time.Second); err == nil {
		conn.Close()
		running = socket + " accepts connections"
	}
	if running == "" && m.root.isLocal() {
		if name := multus.Process("/proc"); name != "" {
			running = "the Multus process " + name + " is running"
		}
	}
	if running == "" && !m.root.isLocal() && m.keys.Text("type") == "multus" {
		m.skip("whether thin Multus runs (--root checks only files)")
		return
	}
	if running == "" {
		m.ok(check, "the Multus daemon is not running")
		return
	}
	m.info(check, "%s", running)
	if i := slices.IndexFunc(m.files, func(c nodeConf) bool { return c.weft() && !c.alias }); i >= 0 {
		m.checkConfName(m.files[i].name)
	}
}

func (m *migration) checkSELinux() {
	b, err := os.ReadFile(m.root.path("/sys/fs/selinux/enforce"))
	if err == nil && strings.TrimSpace(string(b)) == "1" {
		m.info("selinux", "the node enforces SELinux, which is untested; see docs/operations/security.md")
	}
}

// checkDefaultNetwork compares what Multus attaches as eth0 with what Weft would.
func (m *migration) checkDefaultNetwork() {
	const check = "default network"
	var files []conflist.File
	for _, c := range m.files {
		path := filepath.Join(m.ConfDir, c.name)
		b, err := m.readFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		files = append(files, conflist.File{Path: path, Data: b, Err: err})
	}
	choice := conflist.Find(files, "")
	for _, err := range choice.Skipped {
		m.add(ResultWarn, check, output.FirstError(err), "fix or remove the file; Weft skips it")
	}
	switch {
	case errors.Is(choice.Fault, conflist.ErrNone):
		m.addAt(ResultFault, check, "directory "+m.ConfDir, "", "has no configuration for the primary CNI plugin",
			"if the runtime uses another directory, set --conf-dir and --bin-dir; otherwise restore the file, which Multus' --rename-conf-file may have renamed")
		return
	case choice.Fault != nil:
		m.add(ResultFault, check, output.FirstError(choice.Fault), "set the agent's cni.primaryConf to the primary CNI plugin's file")
		return
	}
	network, err := netconf.ParseNetwork(choice.Primary, "")
	if err != nil {
		return // Find has validated it
	}
	for _, p := range network.Plugins {
		m.needs.add("the default network", true, []string{p.Type}, []string{p.IPAM})
	}
	m.compareDefault(check, choice.Path, network.Name)
}

// compareDefault checks that Multus' default network is the one Weft would use.
func (m *migration) compareDefault(check, path, name string) {
	object := "file " + m.file
	if field := m.fieldThatCallsWeft(); field != "" && !m.files[0].weft() {
		m.addAt(ResultFault, check, object, field, "points to Weft's own configuration: each pod would be attached twice", conflist.MultusCallsWeftRemedy)
		return
	}
	if n := len(m.keys.Objects("delegates")); n > 1 && m.keys.Text("clusterNetwork") == "" {
		m.addAt(ResultWarn, check, object, "delegates", fmt.Sprintf("has %d networks, but the agent uses only the primary network", n),
			"create NetworkAttachmentDefinitions for the other networks and list them in cni.defaultNetworks of the agent")
	}
	if other := multus.OtherPrimary(m.keys, path, name); other != "" && m.file != "" {
		m.addAt(ResultWarn, check, object, "", fmt.Sprintf("Multus' default network is %s, but Weft uses %s (network %s)", other, path, name),
			"set the agent's cni.primaryConf to the primary CNI plugin's file")
		return
	}
	m.ok(check, "Weft uses %s (network %s)", path, name)
}

// fieldThatCallsWeft returns the field that makes Weft the default network of Multus, or "".
func (m *migration) fieldThatCallsWeft() string {
	if filepath.Base(m.keys.Text("clusterNetwork")) == conflist.AliasFile { // even if that file is missing
		return "clusterNetwork"
	}
	field, _ := multus.WeftAsPrimary(m.keys, m.confData)
	return field
}

// checkChained warns about plugins that run only because they are in Multus' file.
func (m *migration) checkChained(path string, types []string) {
	for _, plugin := range types {
		kept := slices.ContainsFunc(m.files, func(c nodeConf) bool { return c.weft() && slices.Contains(c.types, plugin) })
		if !kept && plugin != "multus" && plugin != "multus-shim" {
			m.addAt(ResultWarn, "multus conf", "file "+path, "", "plugin "+plugin+" is chained to Multus and stops running when Weft takes this node",
				"then restart the plugin's installer and check that it appears in Weft's configuration before starting pods")
		}
	}
}

// checkIsolation notes the one case in which Weft isolates namespaces more strictly than Multus.
func (r *Report) checkIsolation(settings *netconf.Object) {
	if multus.Isolates(settings) {
		r.add(ResultInfo, "isolation", "unlike Multus, Weft also applies namespaceIsolation to the annotation "+plan.DefaultNetworkAnnotation,
			"add the namespaces of such networks, for example kube-system or ovn-kubernetes, to the Helm value agent.config.cni.globalNamespaces")
	}
}
