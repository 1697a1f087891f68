// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package peers tests which addresses count as the peers of a policy, with two real agents, the reference
// plugins and packets. The API server and the kubelet are imitated.
//
// One table lists the situations that the rule must serve. Each row also checks the verdict of weft explain
// traffic. The rows with VLANs run in the lab VM.
package peers
