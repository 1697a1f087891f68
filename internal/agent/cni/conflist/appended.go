// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// The installers of istio-cni and linkerd-cni append their plugin to the published conflist and
// reformat it. This file keeps those plugins working.

// sameJSON reports whether a and b are the same JSON value, ignoring formatting and key order.
func sameJSON(a, b []byte) bool {
	var x, y any
	return json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil && reflect.DeepEqual(x, y)
}

// sameOwnPart reports whether a and b are valid conflists that differ at most in appended plugins.
func sameOwnPart(a, b []byte) bool {
	ownPart := func(list []byte) []byte {
		if _, err := Read(list); err != nil {
			return nil
		}
		return withoutChained(list, func(*netconf.Object) bool { return true })
	}
	return sameJSON(ownPart(a), ownPart(b))
}

// withoutDuplicates removes the plugins from primary that also run after weft-cni. Linkerd appends
// itself to every file, and Istio stays in the file that sorted first before Weft was installed.
// Their two copies may differ; any other plugin is a duplicate only with identical settings.
func withoutDuplicates(primary []byte, appended []*netconf.Object) []byte {
	return withoutChained(primary, func(p *netconf.Object) bool {
		kind := p.Text("type")
		mesh := kind == "istio-cni" || kind == "linkerd-cni"
		return slices.ContainsFunc(appended, func(a *netconf.Object) bool {
			return (mesh && a.Text("type") == kind) || sameJSON(a.Bytes(), p.Bytes())
		})
	})
}

// withoutChained removes the matching plugins, except the first plugin, from a conflist. It returns
// list itself if none match.
func withoutChained(list []byte, match func(*netconf.Object) bool) []byte {
	_, plugins := outline(list)
	var kept []*netconf.Object
	for i, p := range plugins {
		if i == 0 || !match(p) {
			kept = append(kept, p)
		}
	}
	o, err := netconf.ParseObject(list)
	if err != nil || len(kept) == len(plugins) {
		return list
	}
	o.Set("plugins", Array(kept))
	return o.Bytes()
}

// Array encodes objects as a JSON array.
func Array(objects []*netconf.Object) json.RawMessage {
	var all [][]byte
	for _, o := range objects {
		all = append(all, o.Bytes())
	}
	return fmt.Appendf(nil, "[%s]", bytes.Join(all, []byte(",")))
}

// oldestChaining is the oldest CNI version that Weft uses for a chain of plugins.
const oldestChaining = "0.3.1"

// commonVersions returns the CNI versions to publish with the appended plugins, oldest first.
//
// If a plugin cannot be queried, it returns the primary's version, which the plugin would get
// without Weft, within the range that supports chaining and that every runtime can read.
func (p *Publisher) commonVersions(ctx context.Context, appended []*netconf.Object) []string {
	common := append([]string{oldestChaining, "0.4.0"}, defaultVersions()...)
	for _, plugin := range appended {
		supported := p.supportedVersions(ctx, plugin.Text("type"))
		common = slices.DeleteFunc(common, func(v string) bool { return !slices.Contains(supported, v) })
	}
	if i := slices.Index(common, Version); i >= 0 {
		return common[i:]
	}
	if len(common) > 0 {
		return common[len(common)-1:]
	}
	primary, _ := netconf.ParseFile(p.primary, nil, "")                    // validated by choose
	return []string{min(max(primary.CNIVersion, oldestChaining), Version)} // CNI versions sort as strings
}

// probe is the cached result of a plugin's VERSION command.
type probe struct {
	size, modTime int64 // of the binary; zero if it is missing
	versions      []string
}

const probeTimeout = 10 * time.Second

// supportedVersions queries a plugin once per binary. It returns nil if that fails.
func (p *Publisher) supportedVersions(ctx context.Context, kind string) []string {
	path := filepath.Join(p.opts.binDir(), kind)
	var current probe
	if info, err := os.Stat(path); err == nil {
		current.size, current.modTime = info.Size(), info.ModTime().UnixNano()
	}
	if cached, ok := p.probes[kind]; ok && cached.size == current.size && cached.modTime == current.modTime {
		return cached.versions
	}

	// A query that shutdown interrupts would leave the fallback version on the node.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = []string{"CNI_COMMAND=VERSION"}
	cmd.Stdin = strings.NewReader(`{"cniVersion":"` + Version + `"}`)
	cmd.WaitDelay = time.Second

	var result struct {
		SupportedVersions []string `json:"supportedVersions"`
	}
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	if err != nil {
		p.log.Warn("cannot query the CNI versions of an appended plugin; Weft's conflist uses the primary network's cniVersion, at most 1.0.0",
			"plugin", kind, "error", err)
	}

	current.versions = result.SupportedVersions
	p.probes[kind] = current
	return current.versions
}
