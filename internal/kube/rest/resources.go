// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import "strings"

// Resource identifies an API resource.
type Resource struct {
	Kind  string // for messages: "pod"
	group []string
	name  string
}

// NewResource describes a resource of the API group/version, or of the core API for "v1".
func NewResource(kind, apiVersion, plural string) Resource {
	if group, version, ok := strings.Cut(apiVersion, "/"); ok {
		return Resource{kind, []string{"apis", group, version}, plural}
	}
	return Resource{kind, []string{"api", apiVersion}, plural}
}

// path is the path of objects of namespace ns ("" = all, or none).
func (r Resource) path(ns string, more ...string) []string {
	path := append([]string{}, r.group...)
	if ns != "" {
		path = append(path, "namespaces", ns)
	}
	return append(append(path, r.name), more...)
}

// Pods are the pods.
func Pods() Resource { return NewResource("pod", "v1", "pods") }

// Nodes are the nodes; they have no namespace.
func Nodes() Resource { return NewResource("node", "v1", "nodes") }

// Events are core/v1 events.
func Events() Resource { return NewResource("event", "v1", "events") }

// Namespaces are the namespaces.
func Namespaces() Resource { return NewResource("namespace", "v1", "namespaces") }

// ConfigMaps are the ConfigMaps.
func ConfigMaps() Resource { return NewResource("ConfigMap", "v1", "configmaps") }

// DaemonSets are the DaemonSets.
func DaemonSets() Resource { return NewResource("DaemonSet", "apps/v1", "daemonsets") }

// Definitions are the CustomResourceDefinitions.
func Definitions() Resource {
	return NewResource("CustomResourceDefinition", "apiextensions.k8s.io/v1", "customresourcedefinitions")
}

// NADs are NetworkAttachmentDefinitions.
func NADs() Resource {
	return NewResource("NetworkAttachmentDefinition", "k8s.cni.cncf.io/v1", "network-attachment-definitions")
}

// ResourceClaims are the claims of dynamic resource allocation.
func ResourceClaims() Resource {
	return NewResource("ResourceClaim", "resource.k8s.io/v1", "resourceclaims")
}

// ResourceClaimTemplates give each pod its own claim.
func ResourceClaimTemplates() Resource {
	return NewResource("ResourceClaimTemplate", "resource.k8s.io/v1", "resourceclaimtemplates")
}

// DeviceClasses select devices for claims; they have no namespace.
func DeviceClasses() Resource {
	return NewResource("DeviceClass", "resource.k8s.io/v1", "deviceclasses")
}

// ResourceSlices are the devices that drivers offer; they have no namespace.
func ResourceSlices() Resource {
	return NewResource("ResourceSlice", "resource.k8s.io/v1", "resourceslices")
}

// NodeConfigs are the nodes' configurations of the network driver; they have no namespace.
func NodeConfigs() Resource {
	return NewResource("CiliumNetworkDriverNodeConfig", "cilium.io/v2alpha1", "ciliumnetworkdrivernodeconfigs")
}

// ClusterConfigs are the network driver's cluster configurations; they have no namespace.
func ClusterConfigs() Resource {
	return NewResource("CiliumNetworkDriverClusterConfig", "cilium.io/v2alpha1", "ciliumnetworkdriverclusterconfigs")
}

// CiliumNodes are Cilium's node objects; they have no namespace.
func CiliumNodes() Resource { return NewResource("CiliumNode", "cilium.io/v2", "ciliumnodes") }

// VMIs are KubeVirt's running virtual machines.
func VMIs() Resource {
	return NewResource("VirtualMachineInstance", "kubevirt.io/v1", "virtualmachineinstances")
}

// VMIReports are Weft's reports on VMIs.
func VMIReports() Resource {
	return NewResource("VMINetworkReport", "weftnet.github.io/v1alpha1", "vminetworkreports")
}

// Policies are the MultiNetworkPolicies.
func Policies() Resource {
	return NewResource("MultiNetworkPolicy", "k8s.cni.cncf.io/v1beta1", "multi-networkpolicies")
}
