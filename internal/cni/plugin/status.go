// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"path/filepath"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostfiles"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// checkPrimary returns an error if the file that the published delegates were copied from is missing
// or invalid. The copy may still work, but the primary network is being changed or removed.
func (h *handler) checkPrimary() error {
	path := h.conf.PrimaryConf
	if path == "" {
		return nil
	}
	object := "primaryConf " + path
	read := hostfiles.Read(&netconf.Conf{ClusterNetwork: path}, plan.Need("path/"+path), "")
	switch {
	case !read.Found && len(read.Warnings) > 0:
		return cnierr.New(cnierr.Unavailable, object, "", "%s", read.Warnings[len(read.Warnings)-1].Text)
	case !read.Found || read.Path != filepath.Clean(path):
		return cnierr.New(cnierr.Unavailable, object, "", "the primary network's configuration file is missing; check its CNI plugin on this node")
	}
	if _, err := netconf.ParseFile(read.Data, read.Chained, object); err != nil {
		return &cnierr.Fault{Code: cnierr.Unavailable, Text: err.Error(), Err: err}
	}
	return nil
}
