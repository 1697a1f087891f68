// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostfiles"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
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
		return &cnierr.Error{Code: cnierr.Unavailable, Text: err.Error(), Err: err}
	}
	return nil
}

// cmdStatus reports whether the primary network is ready. An error makes the whole node NotReady,
// so secondary networks and the agent are not considered.
func (h *handler) cmdStatus(ctx context.Context) ([]byte, error) {
	h.stdin = primaryOnly(h.stdin)
	if err := h.configure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	if file := h.conf.ReadinessIndicatorFile; file != "" {
		if _, err := os.Stat(file); err != nil {
			return nil, cnierr.New(cnierr.Unavailable, "readinessindicatorfile", "", "%s is missing; the primary network is not ready", cnierr.Quote(file))
		}
	}
	if err := h.checkPrimary(); err != nil {
		return nil, err
	}

	p, err := h.nodeNetworks(ctx)
	if err != nil {
		return nil, &cnierr.Error{Code: cnierr.Unavailable, Object: "primary network", Text: err.Error(), Err: err}
	}
	if p == nil || len(p.Attachments) == 0 {
		return nil, nil
	}
	primary := p.Attachments[0]

	err = h.runner.Status(ctx, delegate.Call{
		Network:       h.withoutWhereabouts(primary.Conf),
		RuntimeConfig: primary.RuntimeConfig,
		Path:          h.path(),
	})
	if err != nil && ctx.Err() != nil {
		return nil, cnierr.New(cnierr.Unavailable, "network "+primary.Network, "", "STATUS timed out after %s", statusTimeout)
	}
	if bad, ok := errors.AsType[*delegate.Error](err); ok && bad.Code >= uint(cnierr.Internal) {
		return nil, &cnierr.Error{Code: cnierr.Unavailable, Object: "network " + primary.Network, Text: bad.Error()}
	}
	return nil, err
}

// primaryOnly removes all networks except the primary one from a configuration. It returns
// invalid JSON unchanged, for netconf.Parse to report.
func primaryOnly(conf []byte) []byte {
	o, err := netconf.ParseObject(conf)
	if err != nil {
		return conf
	}
	for _, key := range o.Keys() {
		switch strings.ToLower(key) {
		case "defaultnetworks", "auxiliarycnichainname":
			o.Delete(key)
		case "delegates":
			raw, _ := o.Get(key)
			if all, err := netconf.Elements(raw); err == nil && len(all) > 1 {
				o.Set(key, fmt.Appendf(nil, "[%s]", all[0]))
			}
		}
	}
	return o.Bytes()
}
