// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package nodeconfig watches this node's CiliumNetworkDriverNodeConfig and writes its status
// conditions. It does not validate the configuration.
//
// RBAC: get, list and watch on ciliumnetworkdrivernodeconfigs, patch on its status, and create on
// events.
//
// During an API outage the last known configuration stays in effect, and no API error stops Run. A
// status is written only if it changed, and never to a recreated object. If the installed CRD has no
// conditions field, conditions are reported only as events.
package nodeconfig
