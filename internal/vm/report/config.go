// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"log/slog"

	"k8s.io/client-go/rest"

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

// Config configures a Reporter.
type Config struct {
	Node    string
	Conn    *rest.Config
	Publish bool // else it is only observed
	Policy  vmistatus.Policy
	// Cache is KubeVirt's pod interface cache.
	Cache vmistatus.PodCache
	// Proc is the path of the host's /proc.
	Proc string
	// Pods looks up a pod on this node by UID.
	Pods  func(uid string) (Pod, bool)
	Times source.Times
	// Written, if set, receives the outcome of every API write.
	Written func(err error)
	Log     *slog.Logger
}
