// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// CiliumNetworkDriverClusterConfig configures the network driver on all nodes that it selects.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=ciliumnetworkdriverclusterconfigs,singular=ciliumnetworkdriverclusterconfig,scope=Cluster,shortName=ndcc,categories=cilium
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Nodes",type=integer,JSONPath=`.status.nodeCount`
// +kubebuilder:printcolumn:name="Conflicting",type=string,JSONPath=`.status.conditions[?(@.type=="cilium.io/ConflictingClusterConfiguration")].status`
// +kubebuilder:printcolumn:name="Accepted",type=string,priority=1,JSONPath=`.status.conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type CiliumNetworkDriverClusterConfig struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec CiliumNetworkDriverClusterConfigSpec `json:"spec"`
	// +optional
	Status CiliumNetworkDriverClusterConfigStatus `json:"status,omitzero"`
}

// CiliumNetworkDriverClusterConfigList is a list of cluster configurations.
//
// +kubebuilder:object:root=true
type CiliumNetworkDriverClusterConfigList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []CiliumNetworkDriverClusterConfig `json:"items"`
}

// CiliumNetworkDriverClusterConfigSpec selects nodes and gives their configuration.
type CiliumNetworkDriverClusterConfigSpec struct {
	// NodeSelector selects nodes by label. If absent or empty, it selects all nodes.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.matchExpressions) || self.matchExpressions.all(e, e.operator in ['In', 'NotIn', 'Exists', 'DoesNotExist'])",message="nodeSelector: an operator must be In, NotIn, Exists or DoesNotExist"
	// +kubebuilder:validation:XValidation:rule="!has(self.matchExpressions) || self.matchExpressions.all(e, (has(e.values) && size(e.values) > 0) == (e.operator.endsWith('In')))",message="nodeSelector: In and NotIn must have values, Exists and DoesNotExist must have none"
	NodeSelector *metav1.LabelSelector `json:"nodeSelector,omitempty"`
	// Spec is copied to each selected node's CiliumNetworkDriverNodeConfig.
	Spec *CiliumNetworkDriverNodeConfigSpec `json:"spec"`
}

// CiliumNetworkDriverClusterConfigStatus is the state observed by the operator.
type CiliumNetworkDriverClusterConfigStatus struct {
	// ObservedGeneration is the generation that this status describes.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// NodeCount is the number of nodes that use this configuration.
	//
	// +optional
	NodeCount int32 `json:"nodeCount,omitempty"`
	// Nodes lists those nodes. Long lists are truncated.
	//
	// +optional
	// +listType=atomic
	Nodes []string `json:"nodes,omitempty"`
	// Conditions are of the types Accepted and cilium.io/ConflictingClusterConfiguration.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// This condition is present only while the configuration selects a node that belongs to another one.
const (
	ConditionConflicting = "cilium.io/ConflictingClusterConfiguration"
	ReasonConflict       = "configurationConflict"
)
