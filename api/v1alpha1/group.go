// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// API names.
const (
	Group          = "weftnet.github.io"
	Version        = "v1alpha1"
	ReportKind     = "VMINetworkReport"
	ReportResource = "vminetworkreports"
	LeaseKind      = "AddressLease"
	LeaseResource  = "addressleases"
)

// GroupVersion returns the API group and version.
func GroupVersion() schema.GroupVersion { return schema.GroupVersion{Group: Group, Version: Version} }

// AddToScheme registers this package's kinds.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion(), &VMINetworkReport{}, &VMINetworkReportList{}, &AddressLease{}, &AddressLeaseList{})
	metav1.AddToGroupVersion(s, GroupVersion())
	return nil
}
