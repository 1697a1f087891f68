// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record

// PF records that Weft created a PF's VFs. It has no phases and, like the VFs, is valid only until a
// reboot.
type PF struct {
	VFs int `json:"vfs"` // a different count on the PF means that someone else recreated them
}
