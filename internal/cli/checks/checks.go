// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package checks lists the names of the checks of doctor, doctor --migrate and explain node.
//
// Scripts select on these names in the JSON output, so a rename needs an upgrade step. Add a new one to
// docs/reference/cli.md too.
package checks

// Name identifies a check. It is a struct so that no other package can make one from a string.
type Name struct{ text string }

func (n Name) String() string { return n.text }

// MarshalText makes a name a string in JSON.
func (n Name) MarshalText() ([]byte, error) { return []byte(n.text), nil }

// The names, in alphabetical order.
var (
	Addresses            = Name{"addresses"}
	Agent                = Name{"agent"}
	AgentCache           = Name{"agent cache"}
	AgentConf            = Name{"agent conf"}
	AgentCounts          = Name{"agent counts"}
	AgentPod             = Name{"agent pod"}
	AgentSocket          = Name{"agent socket"}
	AgentStatus          = Name{"agent status"}
	Cilium               = Name{"cilium"}
	ClusterConfiguration = Name{"cluster configuration"}
	Conf                 = Name{"conf"}
	ConfName             = Name{"conf name"}
	ConfOrder            = Name{"conf order"}
	DefaultNetwork       = Name{"default network"}
	DefaultRoute         = Name{"default-route"}
	Definitions          = Name{"definitions"}
	Devices              = Name{"devices"}
	DHCP                 = Name{"dhcp"}
	HostLinks            = Name{"host links"}
	HotPlug              = Name{"hot-plug"}
	Install              = Name{"install"}
	Interfaces           = Name{"interfaces"}
	IPAM                 = Name{"ipam"}
	Isolation            = Name{"isolation"}
	Kubelet              = Name{"kubelet"}
	Kubernetes           = Name{"kubernetes"}
	Lint                 = Name{"lint"}
	Mesh                 = Name{"mesh"}
	Mounts               = Name{"mounts"}
	Multus               = Name{"multus"}
	MultusChart          = Name{"multus chart"}
	MultusConf           = Name{"multus conf"}
	MultusDaemon         = Name{"multus daemon"}
	MultusKeys           = Name{"multus keys"}
	MultusPrograms       = Name{"multus programs"}
	MultusRecords        = Name{"multus records"}
	MultusRuns           = Name{"multus runs"}
	MultusSettings       = Name{"multus settings"}
	Networks             = Name{"networks"}
	Node                 = Name{"node"}
	NodeConfiguration    = Name{"node configuration"}
	Nodes                = Name{"nodes"}
	NRI                  = Name{"nri"}
	Operator             = Name{"operator"}
	Platform             = Name{"platform"}
	Plugins              = Name{"plugins"}
	Pods                 = Name{"pods"}
	PodsFromBefore       = Name{"pods from before"}
	Policies             = Name{"policies"}
	Primary              = Name{"primary"}
	Records              = Name{"records"}
	Removal              = Name{"removal"}
	Rights               = Name{"rights"}
	Runtime              = Name{"runtime"}
	SELinux              = Name{"selinux"}
	Services             = Name{"services"}
	State                = Name{"state"}
	TakeOver             = Name{"take-over"}
	Versions             = Name{"versions"}
	WeftCNI              = Name{"weft-cni"}
)
