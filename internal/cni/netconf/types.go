// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/weftnet/weft/internal/tenant"
)

// Conf is Weft's own CNI configuration with defaults applied. Keys describes the fields.
type Conf struct {
	CNIVersion string
	Name       string
	Type       string

	ConfDir                string
	BinDir                 string
	CNIDir                 string
	Kubeconfig             string
	ClusterNetwork         string
	Delegates              []Network
	DefaultNetworks        []string
	NamespaceIsolation     bool
	GlobalNamespaces       []string
	SystemNamespaces       []string
	MultusNamespace        string
	ReadinessIndicatorFile string
	RetryDeleteOnError     bool
	AuxiliaryCNIChainName  string
	Capabilities           map[string]bool
	RuntimeConfig          map[string]json.RawMessage // the runtime's capability arguments, unmodified
	Log                    Log

	AgentSocket    string
	AgentSocketSet bool // agentSocket was set explicitly
	Manifests      string
	StateDir       string
	Timeout        time.Duration
	DelegateLimit  int // 0 selects the default policy
	Strict         bool
	// ForbiddenRequests applies to every network that a pod requests.
	ForbiddenRequests []tenant.Request
	KubeletDir        string
	KubeletDirSet     bool   // kubeletDir was set explicitly
	DevicePluginDir   string // empty unless set explicitly
	DeviceInfoDir     string
	PrimaryConf       string

	ConcurrentPlugins []string
	AnnounceAddresses bool
	KeepPrimaryRoutes bool
	ClusterRoutes     []netip.Prefix

	PrevResult       json.RawMessage   // CHECK, DEL
	ValidAttachments []ValidAttachment // GC: cni.dev/valid-attachments
	Raw              []byte            // the input of Parse
}

// NamesCluster reports whether the primary network comes from clusterNetwork or primaryConf.
// defaultNetworks and auxiliaryCNIChainName apply only then.
func (c *Conf) NamesCluster() bool { return c.ClusterNetwork != "" || c.PrimaryConf != "" }

// Log holds the logging options.
type Log struct {
	File       string
	Level      string // Multus' levels: debug, verbose, error or panic
	ToStderr   bool
	MaxAge     int
	MaxSize    int
	MaxBackups int
	Compress   bool
}

// ValidAttachment is one entry of cni.dev/valid-attachments.
type ValidAttachment struct {
	ContainerID string `json:"containerID"`
	IfName      string `json:"ifname"`
}

// Network is a CNI network configuration. A single-plugin configuration is represented as a list of
// one.
type Network struct {
	Name         string   `json:"name"`
	CNIVersion   string   `json:"cniVersion"`
	DisableCheck bool     `json:"disableCheck,omitempty"`
	DisableGC    bool     `json:"disableGC,omitempty"`
	Plugins      []Plugin `json:"plugins"`
	// LoadOnlyInlinedPlugins disables loading plugins from the network's subdirectory.
	LoadOnlyInlinedPlugins bool `json:"loadOnlyInlinedPlugins,omitempty"`
	// PluginsIgnored is set if a top-level "type" overrode a "plugins" list.
	PluginsIgnored bool `json:"-"`
}

// Plugin is one plugin of a Network. Conf holds its JSON exactly as the user wrote it, except for keys
// that planning sets.
type Plugin struct {
	Type string `json:"type"`
	// IPAM is the value of ipam.type, if any.
	IPAM         string          `json:"ipam,omitempty"`
	Capabilities map[string]bool `json:"capabilities,omitempty"`
	Conf         []byte          `json:"conf"`
}
