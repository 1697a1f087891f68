// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"regexp"
	"strings"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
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
)

// InstallPlugins is the remedy for a missing CNI plugin.
const InstallPlugins = "correct the type in the NetworkAttachmentDefinition, or install the plugin on the node; " +
	"the Helm value referencePlugins.enabled=true installs macvlan, bridge and the other reference plugins"

// FreeAddresses is the remedy for a full weft-ipam range.
const FreeAddresses = "enlarge the range or delete pods that use it; weft get pools -A shows its usage, " +
	"and weft get addresses -A why each address is held"

// A rule recognises a cause in "Reason: message". CNI plugins use the same error code
// for nearly everything, so the text is all there is to go by.
type rule struct {
	cause           Cause
	pattern, remedy string
}

// rules are ordered from specific to general.
func rules() []rule {
	return []rule{
		{
			ClaimNotPrepared, `^(FailedPrepareDynamicResources|PrepareFailed):`,
			"check the claim's parameters with kubectl describe resourceclaim, and the node's network driver with weft get configs",
		},
		{
			NetworkMissing, `^NoNetworkFound:|NetworkAttachmentDefinition \S+ (which )?(does not exist|not found)`,
			"create the NetworkAttachmentDefinition or correct its name in the pod's annotation; weft get networks -A lists the existing ones",
		},
		{IPAMDisabled, `weft-ipam (is disabled|requires weft-agent)|AddressLease CRD`, get.EnableIPAM},
		{IPAMClaimUnusable, `cannot use IPAMClaim|IPAMClaim CRD`, "follow the advice in the error; kubectl get ipamclaims -o yaml shows each claim's network and addresses"},
		{RangeFull, `no free address in range`, FreeAddresses},
		{PluginMissing, `find plugin|plugin \S+ is not installed`, InstallPlugins},
		{
			MasterMissing, `link not found|failed to lookup master|no default route interface`,
			`set "master" in the NetworkAttachmentDefinition to an interface that exists on the node, or use a nodeSelector for the nodes that have it`,
		},
		{
			RangeFull, `no IP addresses available|could not allocate IP in range`,
			"enlarge the network's IPAM range or delete pods that use it; weft get addresses shows who has the addresses",
		},
		{
			AddressInUse, `requested IP address .* is not available|address (already|is) in use`,
			"request another address, or find its holder with weft get addresses ADDRESS",
		},
		{DHCPFailed, `DHCP daemon|DHCP\.Allocate`, "check that the dhcp plugin's daemon runs on the node and that a DHCP server serves the network"},
		{MTUTooLarge, `invalid MTU`, `lower "mtu" in the NetworkAttachmentDefinition, or raise the MTU of the node's interface`},
		{InvalidNetworks, `^InvalidNetworks:`, "correct the annotation or NetworkAttachmentDefinition that the error names; weft lint -f FILE shows the line"},
		{NotAttached, `^NetworksNotAttached:`, "recreate the pod; on new nodes, the Helm value startupTaint.enabled=true and its taint prevent this"},
		{NotAttached, `^HotPlugDisabled:`, "recreate the pod, or enable hot-plug with the Helm value upkeep.hotPlug=true"},
	}
}

// Classify returns the failure described by an event's reason and message.
func Classify(reason, message string) *Failure {
	// Drop the prefixes that the kubelet and the runtime put before the plugin's error.
	if _, inner, ok := strings.Cut(message, " failed (add): "); ok {
		message = inner
	}
	f := &Failure{Cause: Other, Message: output.OneLine(message), Remedy: "fix the error above; kubectl describe pod shows earlier errors"}
	for _, r := range rules() {
		if regexp.MustCompile("(?i)" + r.pattern).MatchString(reason + ": " + message) {
			f.Cause, f.Remedy = r.cause, r.remedy
			break
		}
	}
	return f
}
