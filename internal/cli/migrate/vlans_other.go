// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package migrate

// onNode is the vlanJudge for the links of this process, which runs on no node.
var onNode vlanJudge = offNode
