// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

// DefaultDriverName is used when driverName is empty.
const DefaultDriverName = "networkdriver.cilium.io"

// Defaults for kubelet registration. The interval and timeout are in seconds.
const (
	DefaultDRARegistrationRetryInterval = 1
	DefaultDRARegistrationTimeout       = 5
	DefaultDRARegistrationMaxAttempts   = 10
)

// SetDefaults fills in empty fields, like the defaults in the CRD.
func (s *CiliumNetworkDriverNodeConfigSpec) SetDefaults() {
	if s.DriverName == "" {
		s.DriverName = DefaultDriverName
	}
	if s.DRARegistrationRetryInterval == 0 {
		s.DRARegistrationRetryInterval = DefaultDRARegistrationRetryInterval
	}
	if s.DRARegistrationTimeout == 0 {
		s.DRARegistrationTimeout = DefaultDRARegistrationTimeout
	}
	if s.DRARegistrationMaxAttempts == 0 {
		s.DRARegistrationMaxAttempts = DefaultDRARegistrationMaxAttempts
	}
}

// SetDefaults fills in empty fields of the node spec.
func (s *CiliumNetworkDriverClusterConfigSpec) SetDefaults() {
	if s.Spec != nil {
		s.Spec.SetDefaults()
	}
}
