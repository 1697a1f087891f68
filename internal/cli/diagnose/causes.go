// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"regexp"
	"strings"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/planner"
)

// A Cause classifies a failure. The values appear in JSON output and must not change.
type Cause string

// The causes.
const (
	MasterMissing     Cause = "MasterMissing"
	PluginMissing     Cause = "PluginMissing"
	RangeFull         Cause = "RangeFull"
	AddressInUse      Cause = "AddressInUse"
	IPAMDisabled      Cause = "IPAMDisabled"
	IPAMClaimUnusable Cause = "IPAMClaimUnusable"
	DHCPFailed        Cause = "DHCPFailed"
	MTUTooLarge       Cause = "MTUTooLarge"
	NetworkMissing    Cause = "NetworkMissing"
	InvalidNetworks   Cause = "InvalidNetworks"
	ClaimNotPrepared  Cause = "ClaimNotPrepared"
	AgentDown         Cause = "AgentDown"
	NodeNotReady      Cause = "NodeNotReady"
	NotScheduled      Cause = "NotScheduled"
	NotAttached       Cause = "NotAttached"
	Other             Cause = "Other"

	MasterBusy          Cause = "MasterBusy"
	DeviceMissing       Cause = "DeviceMissing"
	KernelUnsupported   Cause = "KernelUnsupported"
	GatewayUnreachable  Cause = "GatewayUnreachable"
	MACInUse            Cause = "MACInUse"
	InterfaceLost       Cause = "InterfaceLost"
	HostLinkDown        Cause = "HostLinkDown"
	BridgeWithoutUplink Cause = "BridgeWithoutUplink"
	DuplicateAddress    Cause = "DuplicateAddress"
	DeviceFailed        Cause = "DeviceFailed"
	Misconfigured       Cause = "Misconfigured"
)

// InstallPlugins is the remedy for a missing CNI plugin.
const InstallPlugins = "correct the type in the NetworkAttachmentDefinition, or install the plugin on the node; " +
	"the Helm value referencePlugins.enabled=true installs macvlan, bridge and the other reference plugins"

// FreeAddresses is the remedy for a full weft-ipam range.
const FreeAddresses = "enlarge the range or delete pods that use it; weft get pools -A shows its usage, " +
	"and weft get addresses -A why each address is held"

// A signature recognises a cause in "Reason: message". CNI plugins use the same error code
// for nearly everything, so the text is all there is to go by.
type signature struct {
	cause           Cause
	pattern, remedy string
}

// signatures are ordered from specific to general.
func signatures() []signature { //nolint:funlen // a table
	return []signature{
		{
			ClaimNotPrepared, `^(FailedPrepareDynamicResources|PrepareFailed):`,
			"check the claim's parameters with kubectl describe resourceclaim, and the node's network driver with weft get configs",
		},
		{
			NetworkMissing, `^NoNetworkFound:|NetworkAttachmentDefinition \S+ (which )?(does not exist|not found)`,
			"correct the name in the pod's annotation, as NAMESPACE/NAME for a network in another namespace, or create the NetworkAttachmentDefinition; " +
				"weft get networks lists the existing ones",
		},
		{IPAMDisabled, `weft-ipam (is disabled|requires weft-agent)|AddressLease CRD`, get.EnableIPAM},
		{IPAMClaimUnusable, `cannot use IPAMClaim|IPAMClaim CRD`, "follow the advice in the error; kubectl get ipamclaims -o yaml shows each claim's network and addresses"},
		{RangeFull, `no free address in range`, FreeAddresses},
		{PluginMissing, `find plugin|plugin \S+ is not installed`, InstallPlugins},
		{
			DeviceMissing, `failed to find host device|error with host device`,
			"name a device that the node has in the NetworkAttachmentDefinition, or use a nodeSelector for the nodes that have it; " +
				"a device that another pod uses is not on the node until that pod is deleted",
		},
		{
			MasterMissing, `link not found|failed to lookup master|no default route interface`,
			`set "master" in the NetworkAttachmentDefinition to an interface that exists on the node, or use a nodeSelector for the nodes that have it`,
		},
		{
			MasterMissing, `matches no link of the node`,
			"add the name of the node's link to the annotation " + hostlink.Annotation + " of the NetworkAttachmentDefinition, or run the pod on another node",
		},
		{
			MasterBusy, `failed to create (macvlan|ipvlan|macvtap): device or resource busy`,
			`the master is a port of a bridge or bond, or has both macvlan and ipvlan networks; ` +
				`set "master" to that bridge or bond, which ip link show MASTER names on the node, or use one of the two types`,
		},
		{
			KernelUnsupported, `(failed to create \S+|could not add \S+): operation not supported`,
			"the node's kernel lacks this type of link; load its module on the node with modprobe, or use another type, such as macvlan instead of ipvlan",
		},
		{HostLinkDown, `failed to set \S+ UP: network is down`, "on the node, run: ip link set MASTER up"},
		{
			GatewayUnreachable, `failed to add route .*(network is unreachable|no route to host)|default-route \S+ .*(network is unreachable|no route to host)`,
			"use a gateway inside the network's subnet: correct gateway or the route's gw in the NetworkAttachmentDefinition, or default-route in the pod's annotation",
		},
		{
			RangeFull, `no IP addresses available|could not allocate IP in range`,
			"enlarge the network's IPAM range or delete pods that use it; weft get addresses shows who has the addresses",
		},
		{
			MACInUse, `(failed to create mac\S+|failed to set \S+ UP|tuning.*): address already in use`,
			`another interface on the node has the MAC address; give each pod its own "mac" in its annotation, or remove "mac" from the annotation or the network`,
		},
		{
			AddressInUse, `requested IP address .* is not available|address (already|is) in use`,
			"delete the pod that has the address, or request another one; if that pod is gone, its node has not released the address yet, " +
				"and weft get addresses ADDRESS tells a cluster administrator why",
		},
		{AddressInUse, `is already used by the host with MAC`, "add the address to exclude in the network's ipam, or take it from that host"},
		{DHCPFailed, `DHCP daemon`, "run the dhcp plugin's daemon on the node, with the Helm value dhcpDaemon.enabled=true"},
		{DHCPFailed, `DHCP\.Allocate`, "check that a DHCP server with free addresses serves the network, and that the node's link reaches it"},
		{MTUTooLarge, `invalid MTU`, `lower "mtu" in the NetworkAttachmentDefinition, or raise the MTU of the node's interface`},
		{InvalidNetworks, `'ips?' field is (NOT|expected to be) in CIDR notation`, `add the prefix length to "ips" in the pod's annotation, as in 192.0.2.10/24`},
		{InvalidNetworks, `^InvalidNetworks:`, "correct the annotation or NetworkAttachmentDefinition that the error names; weft lint -f FILE shows the line"},
		{InterfaceLost, `^InterfaceLost:|cannot restore the lost interface`, restoreInterface},
		{NotAttached, `^NetworksNotAttached:`, "recreate the pod; on new nodes, the Helm value startupTaint.enabled=true and its taint prevent this"},
		{NotAttached, `^HotPlugDisabled:`, "recreate the pod, or enable hot-plug with the Helm value upkeep.hotPlug=true"},
	}
}

const restoreInterface = "restore the node's link if it is missing; then recreate the pod, unless hot-plug (Helm value upkeep.hotPlug=true) attaches the network again"

// Classify returns the failure described by an event's reason and message.
func Classify(reason, message string) *Failure {
	// Drop the prefixes that the kubelet and the runtime put before the plugin's error.
	if _, inner, ok := strings.Cut(message, " failed (add): "); ok {
		message = inner
	}
	f := &Failure{Cause: Other, Message: output.OneLine(message), Remedy: "fix the error above; kubectl describe pod shows earlier errors"}
	for _, s := range signatures() {
		if regexp.MustCompile("(?i)" + s.pattern).MatchString(reason + ": " + message) {
			f.Cause, f.Remedy = s.cause, s.remedy
			break
		}
	}
	if what, remedy, ok := strings.Cut(f.Message, ". "); ok && reason == planner.ReasonLost { // the agent knows whether it will repair it
		f.Message, f.Remedy = what, remedy
	}
	return f
}

// linkFailure converts the agent's "FAULT; REMEDY" about a host link.
func linkFailure(cause Cause, text string) *Failure {
	what, remedy, _ := strings.Cut(output.OneLine(text), "; ")
	return &Failure{Cause: cause, Message: what, Remedy: remedy}
}
