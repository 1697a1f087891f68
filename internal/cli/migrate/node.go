// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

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
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/daemonset"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/nodefs"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// Options configures the checks of a node.
type Options struct {
	doctor.Options
	// All optional: Multus' cache directory, its daemon's configuration file, and the node whose pods are checked.
	CNIDir, DaemonConf, NodeName string
}

// Node checks a node before, during or after a migration from Multus. A fault blocks the migration;
// a warning is a difference in behaviour.
func Node(ctx context.Context, o Options) *doctor.Report {
	d := doctor.NewNodeDoctor(ctx, o.Options)
	if d.RefuseOpenShift() {
		return d.Report
	}
	d.ReadFiles()
	m := &migration{NodeDoctor: d, given: o, cniDir: o.CNIDir, needs: doctor.Needs{}}
	m.readMultus()
	m.readDaemon()
	m.checkKeys()
	m.checkDefaultNetwork()
	m.checkNames()
	m.CheckOrderForCRIO()
	m.CheckCilium()
	checkIsolation(m.Report, m.keys)
	m.checkMultusCache()
	m.checkSandboxes()
	m.checkObjects(ctx)
	m.FindPlugins(m.needs)
	m.checkBinaries()
	m.checkMultusRunning("/run/multus/multus.sock")
	m.checkSELinux()
	return m.Report
}

// migration adds Multus' configuration to what doctor knows of a node.
type migration struct {
	*doctor.NodeDoctor
	given  Options         // as the user set them
	file   string          // Multus' first configuration file, or ""
	keys   *netconf.Object // its keys, overridden by the daemon's configuration
	from   map[string]string
	cniDir string
	needs  doctor.Needs
}

// readMultus reads the first Multus configuration and warns about others.
func (m *migration) readMultus() {
	check := checks.MultusConf
	m.keys = &netconf.Object{}
	m.from = map[string]string{}
	for _, c := range m.Files {
		path := filepath.Join(m.ConfDir, c.Name)
		switch {
		case c.Err != nil && strings.Contains(c.Name, "multus"):
			m.AddAt(doctor.ResultFault, check, "file "+path, "", output.FirstError(c.Err), "fix the file, or delete it if it is no longer used")
		case !c.Multus() || c.Alias:
		case m.file != "":
			m.AddAt(doctor.ResultWarn, check, "file "+path, "", "is a second Multus configuration, in addition to "+m.file, "delete both files when you remove Multus")
		default:
			m.file = path
			m.keys.Merge(c.Own) // a copy, because readDaemon modifies it
			for _, key := range c.Own.Keys() {
				m.from[key] = "file " + path
			}
			m.OK(check, "%s calls %s", path, strings.Join(c.Types, ", "))
			m.checkChained(path, c.Types)
		}
	}
	if m.file == "" {
		m.Info(check, "%s has no Multus configuration", m.ConfDir)
	}
}

// readDaemon merges the daemon's configuration into m.keys.
func (m *migration) readDaemon() {
	check := checks.MultusDaemon
	path := cmp.Or(m.given.DaemonConf, filepath.Join(m.ConfDir, daemonset.MultusDaemonConf))
	b, err := m.FS.ReadFile(path)
	if err != nil {
		if shim, _ := m.keys.Get("type"); string(shim) == `"multus-shim"` || m.given.DaemonConf != "" {
			m.Skip("the Multus daemon's settings: %s%s: %v (if they are in a ConfigMap, weft doctor --migrate --cluster reads them)", string(m.FS), path, err)
		}
		return
	}
	o, err := netconf.ParseObject(b)
	if err != nil {
		m.AddAt(doctor.ResultFault, check, "file "+path, "", err.Error(), "fix the file so that its settings can be checked")
		return
	}
	m.OK(check, "%s was loaded", path)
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
	check := checks.MultusKeys
	own := m.weftKeys()
	var idle, carried []string
	for _, key := range m.keys.Keys() {
		raw, _ := m.keys.Get(key)
		switch {
		case slices.Contains(daemonKeys, key), slices.Contains(ownKeys, key):
			idle = append(idle, key)
		case !slices.ContainsFunc(netconf.Keys(), func(k netconf.Key) bool { return k.Name == key }):
			m.AddAt(doctor.ResultWarn, check, m.from[key], key, "is unknown to Weft and to Multus v4.3", "check the spelling; Weft ignores it with a warning")
		case isDefault(key, string(raw)):
		case m.compareKey(check, key, string(raw), own):
			carried = append(carried, key)
		}
	}
	m.checkValues(check)
	if len(carried) > 0 {
		m.OK(check, "Weft has the same values for %s", strings.Join(carried, ", "))
	}
	if len(idle) > 0 {
		m.Info(check, "these Multus settings do not need to be copied to Weft: %s", strings.Join(idle, ", "))
	}
}

// ownKeys are set by the agent itself or covered by other checks.
var ownKeys = []string{"cniVersion", "name", "type", "capabilities", "kubeconfig", "delegates", "clusterNetwork", "runtimeConfig", "prevResult", "args", "ipam", "dns"}

// weftKeys returns Weft's published configuration, or nil.
func (m *migration) weftKeys() *netconf.Object {
	for _, c := range m.Files {
		if c.Own != nil && c.Weft() {
			return c.Own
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
func (m *migration) compareKey(check checks.Name, key, raw string, own *netconf.Object) bool {
	remedy := fmt.Sprintf("set cni.%s: %s in the agent's configuration", agentKey(key), compact(raw))
	if path := strings.Trim(raw, `"`); strings.HasPrefix(path, "/host/") || strings.HasPrefix(path, "/hostroot/") {
		if own != nil && own.Text(key) != "" && strings.HasSuffix(filepath.Clean(path), own.Text(key)) {
			return true
		}
		m.AddAt(doctor.ResultWarn, check, m.from[key], key, "is "+path+", a path inside the Multus container",
			"set cni."+agentKey(key)+" in the agent's configuration to the corresponding host path")
		return false
	}
	if own == nil {
		m.AddAt(doctor.ResultWarn, check, m.from[key], key, "is "+compact(raw)+" and must be copied to Weft", remedy)
		return false
	}
	if have, ok := own.Get(key); ok && compact(string(have)) == compact(raw) {
		return true
	}
	result := doctor.ResultWarn
	if slices.Contains(criticalKeys, key) {
		result = doctor.ResultFault
	}
	m.AddAt(result, check, m.from[key], key, "is "+compact(raw)+", but Weft has a different value", remedy)
	return false
}

// checkValues reports Multus settings that Weft would reject.
func (m *migration) checkValues(check checks.Name) {
	if m.file == "" {
		return
	}
	conf, _, err := netconf.Parse(m.keys.Bytes())
	if conf != nil {
		m.cniDir = cmp.Or(m.cniDir, conf.CNIDir)
	}
	for _, cniErr := range cnierr.All(err) {
		if !strings.HasPrefix(cniErr.Field, "delegates") {
			m.AddAt(doctor.ResultFault, check, cmp.Or(m.from[cniErr.Field], "file "+m.file), cniErr.Field, cniErr.Text, "correct the value before copying it to Weft")
		}
	}
}

// checkNames checks that Weft's file will sort first once Multus' is removed.
func (m *migration) checkNames() {
	check := checks.ConfName
	name := migrationConfName(m.FS.RunsCRIO())
	for _, c := range m.Files {
		if c.Weft() && !c.Multus() {
			name = c.Name
			break
		}
	}
	for _, c := range m.Files {
		switch {
		case c.Name >= name:
		case c.Multus() && !c.Alias:
			m.Info(check, "%s sorts before %s: the runtime calls Multus until that file is gone", c.Name, name)
		case !c.Weft() && !strings.Contains(c.Name, "multus"):
			m.AddAt(doctor.ResultFault, check, "file "+filepath.Join(m.ConfDir, c.Name), "", "sorts before "+name+": the runtime will use it instead of Weft once Multus' file is removed",
				"set cni.confName of the agent to a name that sorts earlier")
		}
	}
}

// checkBinaries reports whether the multus binaries have been replaced by weft-cni.
func (m *migration) checkBinaries() {
	check := checks.MultusPrograms
	for _, name := range []string{"multus", "multus-shim"} {
		at, err := m.FS.FindPlugin(name, m.BinDir)
		switch {
		case err != nil:
		case m.IsWeft([]string{name}):
			m.OK(check, "%s is a copy of weft-cni", at)
		case m.FS.RunsCRIO():
			m.AddAt(doctor.ResultWarn, check, "file "+at, "", "is the Multus binary, which CRI-O still calls to delete existing pods",
				"once Multus' DaemonSet is gone from the node, put weft-cni in its place: docs/migrate/multus.md")
		default:
			m.Info(check, "%s belongs to Multus and is unused while Weft's CNI configuration sorts first", at)
		}
	}
}

// checkMultusRunning reports whether Multus runs, and warns if it could mistake Weft's file for the primary network.
func (m *migration) checkMultusRunning(socket string) {
	check := checks.MultusRuns
	running := ""
	at := m.FS.Path(socket)
	if _, err := os.Lstat(at); err == nil {
		running = socket + " exists"
	}
	if conn, err := net.DialTimeout("unix", at, time.Second); err == nil {
		conn.Close()
		running = socket + " accepts connections"
	}
	if running == "" && m.FS.IsLocal() {
		if name := multus.Process("/proc"); name != "" {
			running = "the Multus process " + name + " is running"
		}
	}
	if running == "" && !m.FS.IsLocal() && m.keys.Text("type") == "multus" {
		m.Skip("whether thin Multus runs (--root checks only files)")
		return
	}
	if running == "" {
		m.OK(check, "the Multus daemon is not running")
		return
	}
	m.Info(check, "%s", running)
	if i := slices.IndexFunc(m.Files, func(c nodefs.Conf) bool { return c.Weft() && !c.Alias }); i >= 0 {
		checkConfName(m.Report, m.Files[i].Name)
	}
}

func (m *migration) checkSELinux() {
	b, err := os.ReadFile(m.FS.Path("/sys/fs/selinux/enforce"))
	if err == nil && strings.TrimSpace(string(b)) == "1" {
		m.Info(checks.SELinux, "the node enforces SELinux, which is untested; see docs/operations/security.md")
	}
}

// checkDefaultNetwork compares what Multus attaches as eth0 with what Weft would.
func (m *migration) checkDefaultNetwork() {
	check := checks.DefaultNetwork
	var files []conflist.File
	for _, c := range m.Files {
		path := filepath.Join(m.ConfDir, c.Name)
		b, err := m.FS.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		files = append(files, conflist.File{Path: path, Data: b, Err: err})
	}

	choice := conflist.Find(files, "")
	for _, err := range choice.Skipped {
		m.Add(doctor.ResultWarn, check, output.FirstError(err), "fix or remove the file; Weft skips it")
	}
	switch {
	case errors.Is(choice.Fault, conflist.ErrNone):
		m.AddAt(doctor.ResultFault, check, "directory "+m.ConfDir, "", "has no configuration for the primary CNI plugin",
			"if the runtime uses another directory, set --conf-dir and --bin-dir; otherwise restore the file, which Multus' --rename-conf-file may have renamed")
		return
	case choice.Fault != nil:
		m.Add(doctor.ResultFault, check, output.FirstError(choice.Fault), "set the agent's cni.primaryConf to the primary CNI plugin's file")
		return
	}

	network, err := netconf.ParseNetwork(choice.Primary, "")
	if err != nil {
		return // Find has validated it
	}
	for _, p := range network.Plugins {
		m.needs.Add("the default network", true, []string{p.Type}, []string{p.IPAM})
	}
	m.compareDefault(check, choice.Path, network.Name)
}

// compareDefault checks that Multus' default network is the one Weft would use.
func (m *migration) compareDefault(check checks.Name, path, name string) {
	object := "file " + m.file
	if field, _ := multus.WeftAsPrimary(m.keys, m.ConfData); field != "" && !m.Files[0].Weft() {
		m.AddAt(doctor.ResultFault, check, object, field, "points to Weft's own configuration: each pod would be attached twice", conflist.MultusCallsWeftRemedy)
		return
	}
	if n := len(m.keys.Objects("delegates")); n > 1 && m.keys.Text("clusterNetwork") == "" {
		m.AddAt(doctor.ResultWarn, check, object, "delegates", fmt.Sprintf("has %d networks, but the agent uses only the primary network", n),
			"create NetworkAttachmentDefinitions for the other networks and list them in cni.defaultNetworks of the agent")
	}
	if other := multus.OtherPrimary(m.keys, path, name); other != "" && m.file != "" {
		m.AddAt(doctor.ResultWarn, check, object, "", fmt.Sprintf("Multus' default network is %s, but Weft uses %s (network %s)", other, path, name),
			"set the agent's cni.primaryConf to the primary CNI plugin's file")
		return
	}
	m.OK(check, "Weft uses %s (network %s)", path, name)
}

// checkChained warns about plugins that run only because they are in Multus' file.
func (m *migration) checkChained(path string, types []string) {
	for _, plugin := range types {
		kept := slices.ContainsFunc(m.Files, func(c nodefs.Conf) bool { return c.Weft() && slices.Contains(c.Types, plugin) })
		if !kept && plugin != "multus" && plugin != "multus-shim" {
			m.AddAt(doctor.ResultWarn, checks.MultusConf, "file "+path, "", "plugin "+plugin+" is chained to Multus and stops running when Weft takes this node",
				"then restart the plugin's installer and check that it appears in Weft's configuration before starting pods")
		}
	}
}

// checkIsolation notes the one case in which Weft isolates namespaces more strictly than Multus.
func checkIsolation(r *doctor.Report, settings *netconf.Object) {
	if multus.Isolates(settings) {
		r.Add(doctor.ResultInfo, checks.Isolation, "unlike Multus, Weft also applies namespaceIsolation to the annotation "+plan.DefaultNetworkAnnotation,
			"add the namespaces of such networks, for example kube-system or ovn-kubernetes, to the Helm value agent.config.cni.globalNamespaces")
	}
}
