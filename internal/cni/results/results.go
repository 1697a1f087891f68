// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package results parses, converts and edits CNI ADD results of versions 0.1.0 to 1.1.0. It performs
// no I/O.
//
// Any parsed result can be encoded in any version; fields that a version lacks are dropped. An
// unedited result encodes to the plugin's original bytes in its own version.
package results

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	types020 "github.com/containernetworking/cni/pkg/types/020"
	types040 "github.com/containernetworking/cni/pkg/types/040"
	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/types/create"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// Oldest is the version that CNI implies when cniVersion is absent.
const Oldest = "0.1.0"

// Versions returns the supported result versions, oldest first.
func Versions() []string {
	return netconf.Versions()
}

// IsSupported reports whether a version is one of Versions; "" counts as Oldest.
func IsSupported(version string) bool {
	return version == "" || slices.Contains(Versions(), version)
}

// Result is a plugin's ADD result.
type Result struct {
	// Current is the result converted to the newest version. Modify it only through EditDefaultRoutes
	// and SetDefaults.
	Current *types100.Result
	// Version is the version that the plugin returned.
	Version string

	raw []byte // as written, cniVersion included; nil once edited
}

// Parse decodes a result. A result without cniVersion has confVersion, the version that the plugin was
// called with. An empty object is valid. Errors name the invalid field.
func Parse(b []byte, confVersion string) (*Result, error) {
	o, err := netconf.ParseObject(slices.Clone(b))
	if err != nil {
		return nil, fmt.Errorf("result %w", err)
	}
	version, err := versionOf(o, confVersion)
	if err != nil {
		return nil, err
	}
	raw := o.Bytes()
	old, err := create.Create(version, raw)
	if err != nil {
		return nil, fmt.Errorf("result %sis invalid for version %s: %w", locate(raw, version), version, err)
	}
	if err := check(old); err != nil {
		return nil, err
	}
	current, err := types100.NewResultFromResult(old)
	if err != nil {
		return nil, fmt.Errorf("convert result of version %s: %w", version, err)
	}
	if err := checkCurrent(current); err != nil {
		return nil, err
	}
	return &Result{Current: current, Version: version, raw: raw}, nil
}

// locate finds the field that fails to decode by trying each on its own, because the CNI types do not
// report it. It returns "" if no single field fails.
func locate(raw []byte, version string) string {
	const most = 1000 // maximum number of list entries to try
	var parts map[string]json.RawMessage
	_ = json.Unmarshal(raw, &parts) // Parse has checked that raw is an object
	decodes := func(key string, value any) bool {
		b, err := json.Marshal(map[string]any{"cniVersion": version, key: value})
		if err == nil {
			_, err = create.Create(version, b)
		}
		return err == nil
	}
	for _, key := range slices.Sorted(maps.Keys(parts)) {
		if key == "cniVersion" || decodes(key, parts[key]) {
			continue
		}
		var list []json.RawMessage
		_ = json.Unmarshal(parts[key], &list) // not all parts are lists
		for i, entry := range list[:min(len(list), most)] {
			if !decodes(key, []json.RawMessage{entry}) {
				return fmt.Sprintf("%s[%d] ", key, i)
			}
		}
		return key + " "
	}
	return ""
}

// versionOf returns the result's version, and sets it in o if it is missing.
func versionOf(o *netconf.Object, confVersion string) (string, error) {
	var version string
	if raw, ok := o.Get("cniVersion"); ok {
		if err := json.Unmarshal(raw, &version); err != nil {
			return "", fmt.Errorf("result cniVersion is %s, expected a string", netconf.Kind(raw))
		}
	}
	if version == "" {
		if version = confVersion; version == "" {
			version = Oldest
		}
		o.Set("cniVersion", netconf.String(version))
	}
	if !IsSupported(version) {
		return "", fmt.Errorf("result cniVersion %s is not one of %v", cnierr.Quote(version), Versions())
	}
	return version, nil
}

// check rejects null elements, which make the CNI converters panic.
func check(r types.Result) error {
	switch r := r.(type) {
	case *types100.Result:
		return checkCurrent(r)
	case *types040.Result:
		if i := slices.Index(r.Interfaces, nil); i >= 0 {
			return fmt.Errorf("result interfaces[%d] is null", i)
		}
		if i := slices.Index(r.IPs, nil); i >= 0 {
			return fmt.Errorf("result ips[%d] is null", i)
		}
		if i := slices.Index(r.Routes, nil); i >= 0 {
			return fmt.Errorf("result routes[%d] is null", i)
		}
	}
	return nil // 0.1.0 and 0.2.0 have no lists of pointers
}

// checkCurrent rejects null elements and missing addresses, which decode but would encode to an
// invalid result.
func checkCurrent(r *types100.Result) error {
	for i, link := range r.Interfaces {
		if link == nil {
			return fmt.Errorf("result interfaces[%d] is null", i)
		}
	}
	for i, ip := range r.IPs {
		if ip == nil {
			return fmt.Errorf("result ips[%d] is null", i)
		}
		if ip.Address.IP == nil {
			return fmt.Errorf("result ips[%d].address is missing", i)
		}
	}
	for i, route := range r.Routes {
		if route == nil {
			return fmt.Errorf("result routes[%d] is null", i)
		}
		if route.Dst.IP == nil {
			return fmt.Errorf("result routes[%d].dst is missing", i)
		}
	}
	return nil
}

// Convert re-encodes a previously validated result. If it already has the version, it is returned
// unchanged.
func Convert(b []byte, version string) ([]byte, error) {
	if o, err := netconf.ParseObject(b); err == nil {
		if is, _ := o.Get("cniVersion"); version != "" && string(is) == string(netconf.String(version)) {
			return b, nil
		}
	}
	r, err := Parse(b, version)
	if err != nil {
		return nil, err
	}
	return r.Encode(version)
}

// Bytes encodes the result in its original version.
func (r *Result) Bytes() ([]byte, error) { return r.Encode(r.Version) }

// Encode encodes the result in the given version; "" means Oldest.
func (r *Result) Encode(version string) ([]byte, error) {
	version = cmp.Or(version, Oldest)
	if version == r.Version && r.raw != nil {
		return r.raw, nil
	}
	if !IsSupported(version) {
		return nil, fmt.Errorf("encode result: cniVersion %s is not one of %v", cnierr.Quote(version), Versions())
	}
	var out types.Result = &types020.Result{CNIVersion: version, DNS: r.Current.DNS}
	if !isLegacy(version) || len(r.Current.IPs) > 0 {
		var err error
		if out, err = r.Current.GetAsVersion(version); err != nil {
			return nil, fmt.Errorf("convert result to version %s: %w", version, err)
		}
	}
	b, err := json.Marshal(out)
	if err != nil {
		return nil, fmt.Errorf("encode result: %w", err)
	}
	return b, nil
}

// isLegacy reports whether the version predates interface lists. The CNI converters reject such
// results without an address, but attachments without IPAM are valid, so Encode handles them itself.
func isLegacy(version string) bool { return version == Oldest || version == "0.2.0" }

// Empty returns an empty result, the prevResult of an auxiliary chain.
func Empty(version string) []byte {
	version = cmp.Or(version, Oldest)
	return fmt.Appendf(nil, `{"cniVersion":%s}`, netconf.String(version))
}
