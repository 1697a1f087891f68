// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// Key documents one configuration key.
type Key struct {
	Name    string // including the section, as in "cni.confDir"
	Default string // a literal value, or a description in parentheses
	Meaning string
}

// TypedKey is a key with the values that it takes.
type TypedKey struct {
	Key
	Type   string   // as JSON Schema names it
	Values []string // empty unless only these are valid
}

// Keys returns the agent's own keys in documentation order. See also ConfKeys.
func Keys() []TypedKey {
	fields := fields()
	keys := make([]TypedKey, len(fields))
	for i, f := range fields {
		keys[i] = TypedKey{f.Key, f.jsonType, f.values}
	}
	return keys
}

// field is a key with its decoder and validator.
type field struct {
	Key
	setter
	check func(*Config) error // optional
}

// setter decodes values of one type.
type setter struct {
	jsonType string
	values   []string
	set      func(*Config, *yaml.Node) error
}

// fields returns the table of all keys.
func fields() []field {
	return slices.Concat(nodeFields(), cniFields(), driverFields(), ipamFields(), vmiFields())
}

func nodeFields() []field {
	level := func(c *Config) *slog.Level { return &c.Log.Level }
	format := func(c *Config) *string { return &c.Log.Format }
	node := func(c *Config) *string { return &c.NodeName }
	state := func(c *Config) *string { return &c.StateDir }
	sockets := func(c *Config) *string { return &c.SocketDir }
	kubeconfig := func(c *Config) *string { return &c.Kubeconfig }
	return []field{
		{Key{"nodeName", "(`NODE_NAME`, else the hostname)", "name of this node in Kubernetes"}, text(node), checkNodeName},
		{Key{"kubeconfig", "(in-cluster)", "kubeconfig file for the API server"}, text(kubeconfig), absolute(kubeconfig, true)},
		{Key{"stateDir", "/var/lib/weft", "directory for the journal and lock files; passed on to weft-cni"}, text(state), absolute(state, false)},
		{Key{"socketDir", "/run/weft", "directory of agent.sock and debug.sock"}, text(sockets), checkSocketDir},
		{Key{"metricsAddress", "127.0.0.1:9479", "listen address for /metrics, /healthz and /readyz; \"\" disables them"}, text(func(c *Config) *string { return &c.MetricsAddress }), checkMetricsAddress},
		{Key{"pprof", "false", "also serve /debug/pprof on metricsAddress"}, flag(func(c *Config) *bool { return &c.PProf }), nil},
		{Key{"podNetworkInfo", "false", "export the metric pod_network_name_info, which names pods and their networks"}, flag(func(c *Config) *bool { return &c.PodNetworkInfo }), nil},
		{Key{"log.level", "info", "debug, info, warn or error"}, setLevel(level), nil},
		choice(Key{"log.format", "json", "json or text"}, format, "json", "text"),
	}
}

func cniFields() []field {
	confDir := func(c *Config) *string { return &c.CNI.ConfDir }
	primary := func(c *Config) *string { return &c.CNI.PrimaryConf }
	binDir := func(c *Config) *string { return &c.CNI.BinDir }
	kubelet := func(c *Config) *string { return &c.CNI.KubeletDir }
	networks := func(c *Config) *string { return &c.CNI.NetworkConfDir }
	devicePlugins := func(c *Config) *string { return &c.CNI.DevicePluginDir }
	return []field{
		{Key{"cni.enabled", "true", "attach the networks that pods request by annotation. If false, no CNI configuration is published, and claimed devices reach pods through NRI"}, flag(func(c *Config) *bool { return &c.CNI.Enabled }), checkEnabled},
		{Key{"cni.confDir", "/etc/cni/net.d", "the runtime's CNI configuration directory, where the agent finds the primary configuration and publishes its own"}, text(confDir), absolute(confDir, false)},
		{Key{"cni.confName", "00-weft.conflist", "file name of the published configuration; it must sort first in cni.confDir"}, text(func(c *Config) *string { return &c.CNI.ConfName }), checkConfName},
		{Key{"cni.primaryConf", "(found by content)", "path of the primary network's CNI configuration"}, text(primary), absolute(primary, true)},
		{Key{"cni.binDir", "/opt/cni/bin", "directory of the CNI plugins on the host"}, text(binDir), absolute(binDir, false)},
		{Key{"cni.checkPlugins", "true", "stay unready, and do not publish for the first time, until cni.binDir has weft-cni and the primary network's plugins, or another node has run them from a second directory. Set it to false for a new cluster whose runtime has several plugin directories"}, flag(func(c *Config) *bool { return &c.CNI.CheckPlugins }), nil},
		{Key{"cni.statusTimeout", "10s", "how long an ADD waits for network-status to be written, at most 30s. A pod with secondary networks waits at least 10s, then fails and is retried. Other pods wait at most 2s and then start"}, setDuration(func(c *Config) *time.Duration { return &c.CNI.StatusTimeout }), checkStatusTimeout},
		{Key{"cni.kubeletDir", "/var/lib/kubelet", "kubelet root directory, for the pod-resources socket"}, text(kubelet), absolute(kubelet, false)},
		{Key{"cni.devicePluginDir", "(device-plugins in cni.kubeletDir)", "directory with the kubelet's device checkpoint. It stays at /var/lib/kubelet/device-plugins when the kubelet has another root, as on k0s. `WEFT_DEVICE_PLUGIN_DIR` overrides it"}, text(devicePlugins), absolute(devicePlugins, true)},
		{Key{"cni.networkConfDir", "(the default of weft-cni's confDir)", "host directory with configuration files for NADs without spec.config. Multus calls it confDir"}, text(networks), absolute(networks, true)},
		{Key{"cni.hotPlug", "true", "apply changes of the networks annotation to running pods. Needs access to the host's namespaces. If false, a change causes a HotPlugDisabled event. `WEFT_HOT_PLUG` overrides it"}, flag(func(c *Config) *bool { return &c.CNI.HotPlug }), nil},
		{Key{"cni.orphanCleanup", "true", "delete the attachments of sandboxes that never received a CNI DEL. Needs access to the host's namespaces. `WEFT_ORPHAN_CLEANUP` overrides it"}, flag(func(c *Config) *bool { return &c.CNI.OrphanCleanup }), nil},
		{Key{"cni.detectLostInterfaces", "true", "notice interfaces that the kernel deleted with their host link. If false, they cause no event, stay in network-status and are not repaired"}, flag(func(c *Config) *bool { return &c.CNI.DetectLosses }), nil},
		{Key{"cni.startupTaint", "(none)", "key of a taint to remove from the node once the CNI configuration is published. Needs permission to watch and patch nodes. `WEFT_STARTUP_TAINT` overrides it"}, text(func(c *Config) *string { return &c.CNI.StartupTaint }), checkStartupTaint},
		{Key{"cni.criSocket", "(none)", "must be empty: Weft never queries the container runtime"}, text(func(c *Config) *string { return &c.CNI.CRISocket }), checkCRISocket},
	}
}

func driverFields() []field {
	kubelet := func(c *Config) *string { return &c.NetworkDriver.KubeletDir }
	nri := func(c *Config) *string { return &c.NetworkDriver.NRISocket }
	cdi := func(c *Config) *string { return &c.NetworkDriver.CDIDir }
	sysfs := func(c *Config) *string { return &c.NetworkDriver.Sysfs }
	return []field{
		{Key{"networkDriver.enabled", "false", "run the DRA driver that gives pods the network devices they claim"}, flag(func(c *Config) *bool { return &c.NetworkDriver.Enabled }), nil},
		{Key{"networkDriver.kubeletDir", "/var/lib/kubelet", "kubelet root directory, for plugin registration"}, text(kubelet), absolute(kubelet, false)},
		{Key{"networkDriver.nriSocket", "/var/run/nri/nri.sock", "the runtime's NRI socket"}, text(nri), absolute(nri, false)},
		{Key{"networkDriver.cdiDir", "/var/run/cdi", "existing directory from which the runtime reads CDI specs"}, text(cdi), absolute(cdi, false)},
		{Key{"networkDriver.sysfs", "/sys", "where sysfs is mounted"}, text(sysfs), absolute(sysfs, false)},
	}
}

func ipamFields() []field {
	order := func(c *Config) *string { return &c.IPAM.Order }
	return []field{
		{Key{"ipam.enabled", "false", "lease addresses for networks with ipam.type weft-ipam. `WEFT_IPAM` overrides it"}, flag(func(c *Config) *bool { return &c.IPAM.Enabled }), nil},
		choice(Key{"ipam.order", "random", "which free address is picked if a weft-ipam network sets no order: random or lowest. `WEFT_IPAM_ORDER` overrides it"}, order, "random", "lowest"),
		{Key{"ipam.probe", "false", "ask the segment whether another host uses an address, if its network does not set probe. `WEFT_IPAM_PROBE` overrides it"}, flag(func(c *Config) *bool { return &c.IPAM.Probe }), nil},
		{Key{"ipam.takeOverWhereabouts", "false", "also serve networks with ipam.type whereabouts, once `weft ipam import` has finished. `WEFT_IPAM_TAKE_OVER_WHEREABOUTS` overrides it"}, flag(func(c *Config) *bool { return &c.IPAM.TakeOverWhereabouts }), checkTakeOver},
	}
}

func vmiFields() []field {
	mode := func(c *Config) *string { return &c.VMI.Mode }
	policy := func(c *Config) *string { return &c.VMI.Policy }
	cache := func(c *Config) *string { return &c.VMI.PodCacheDir }
	proc := func(c *Config) *string { return &c.VMI.ProcDir }
	return []field{
		choice(Key{"vmi.mode", "disabled", "KubeVirt support: report writes a VMINetworkReport per VM, observe only exports metrics, publish writes the VMI's status (an unmodified KubeVirt reverts that)"}, mode, VMIDisabled, VMIObserve, VMIPublish, VMIReport),
		choice(Key{"vmi.policy", "family-merge", "how pod and guest addresses are merged: family-merge or pod-authoritative"}, policy, "family-merge", "pod-authoritative"),
		{Key{"vmi.podCacheDir", "/var/run/kubevirt-private/network-info-cache", "KubeVirt's pod interface cache"}, text(cache), absolute(cache, false)},
		{Key{"vmi.procDir", "/proc", "the host's /proc, used to find libvirt in launcher pods"}, text(proc), absolute(proc, false)},
		{Key{"vmi.pollInterval", "2m", "how often each guest is polled, from 1s to 1h; libvirt events also trigger a poll"}, setDuration(func(c *Config) *time.Duration { return &c.VMI.PollInterval }), checkPollInterval},
		{Key{"vmi.observedAddresses", "false", "learn the addresses of a VM without guest agent or IPAM from its ARP and neighbour discovery packets. Needs NET_RAW and SYS_ADMIN. `WEFT_VMI_OBSERVED_ADDRESSES` overrides it"}, flag(func(c *Config) *bool { return &c.VMI.ObservedAddresses }), nil},
	}
}

// text decodes a string.
func text(at func(*Config) *string) setter {
	return setter{jsonType: "string", set: func(c *Config, n *yaml.Node) error {
		s, err := scalar(n)
		if err == nil {
			*at(c) = s
		}
		return err
	}}
}

func scalar(n *yaml.Node) (string, error) {
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!str" {
		return "", fmt.Errorf("is %s; expected a string", kind(n))
	}
	return n.Value, nil
}

func flag(at func(*Config) *bool) setter {
	return setter{jsonType: "boolean", set: func(c *Config, n *yaml.Node) error {
		var b bool
		if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!bool" || n.Decode(&b) != nil {
			return fmt.Errorf("is %s; expected true or false", kind(n))
		}
		*at(c) = b
		return nil
	}}
}

func setLevel(at func(*Config) *slog.Level) setter {
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}
	return setter{jsonType: "string", values: []string{"debug", "info", "warn", "error"}, set: func(c *Config, n *yaml.Node) error {
		s, err := scalar(n)
		if err != nil {
			return err
		}
		level, ok := levels[s]
		if !ok {
			return fmt.Errorf("%s must be one of debug, info, warn, error", cnierr.Quote(s))
		}
		*at(c) = level
		return nil
	}}
}

func setDuration(at func(*Config) *time.Duration) setter {
	return setter{jsonType: "string", set: func(c *Config, n *yaml.Node) error {
		s, err := scalar(n)
		if err != nil {
			return fmt.Errorf("is %s; expected a duration such as \"2s\"", kind(n))
		}
		d, err := time.ParseDuration(s)
		if err != nil {
			return fmt.Errorf("%s is not a duration such as \"2s\"", cnierr.Quote(s))
		}
		*at(c) = d
		return nil
	}}
}

// choice is a key that takes one of a few strings.
func choice(key Key, at func(*Config) *string, values ...string) field {
	return field{key, setter{"string", values, text(at).set}, func(c *Config) error {
		if s := *at(c); !slices.Contains(values, s) {
			return fmt.Errorf("%s must be one of %s", cnierr.Quote(s), strings.Join(values, ", "))
		}
		return nil
	}}
}

// absolute requires an absolute path, since the agent's working directory is arbitrary.
func absolute(at func(*Config) *string, optional bool) func(*Config) error {
	return func(c *Config) error {
		switch s := *at(c); {
		case s == "" && optional:
			return nil
		case s == "":
			return errors.New("is empty; expected an absolute path")
		case !strings.HasPrefix(s, "/"):
			return fmt.Errorf("%s is not an absolute path", cnierr.Quote(s))
		case strings.ContainsRune(s, 0):
			return fmt.Errorf("%s contains a NUL byte", cnierr.Quote(s))
		}
		return nil
	}
}
