// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"log/slog"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Pod is a virt-launcher pod on this node.
type Pod struct {
	Namespace, Name, UID string
	// NetworkStatus is the value of the network-status annotation.
	NetworkStatus string
	// Ended means that the pod is in a terminal phase, and Ending that it is being deleted.
	Ended, Ending bool
}

// Mode says where a Reporter writes. Its values are those of vmi.mode.
type Mode string

// Modes.
const (
	Observe Mode = "observe" // writes nothing
	Report  Mode = "report"  // writes a VMINetworkReport, and events
	Publish Mode = "publish" // writes the VMI's status.interfaces, and events
)

// Config configures a Reporter.
type Config struct {
	Node   string
	API    *client.Client
	Mode   Mode
	Policy vmistatus.Policy
	// ObservedAddresses turns on listening to the taps of NICs that have no other source of addresses.
	ObservedAddresses bool
	// Cache is KubeVirt's pod interface cache.
	Cache vmistatus.PodCache
	// Proc is the path of the host's /proc.
	Proc string
	// Pods looks up a pod on this node by UID.
	Pods  func(uid string) (Pod, bool)
	Times source.Times
	// Written receives the outcome of every API write.
	Written func(err error)
	// Event records a Kubernetes event without blocking.
	Event func(about corev1.ObjectReference, typ, reason, message string)
	Log   *slog.Logger
}
