// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package podref identifies a pod.
//
// It imports nothing, so that the planner, the records and the Kubernetes clients can share its type.
package podref

// Ref identifies one pod. The UID distinguishes it from a later pod with the same name.
type Ref struct{ Namespace, Name, UID string }

func (r Ref) String() string { return "pod " + r.Namespace + "/" + r.Name }
