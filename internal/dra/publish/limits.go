// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
)

// checkDriver, like the other checks in this file, returns why the API server would reject a value, or
// "".
func checkDriver(driver, node string) string {
	if len(driver) > resourceapi.DriverNameMaxLength {
		return fmt.Sprintf("driver name %q is %d bytes, the limit is %d", driver, len(driver), resourceapi.DriverNameMaxLength)
	}
	if errs := validation.IsDNS1123Subdomain(driver); len(errs) > 0 {
		return fmt.Sprintf("driver name %q: %s", driver, errs[0])
	}
	if errs := validation.IsDNS1123Subdomain(node); len(errs) > 0 {
		return fmt.Sprintf("node name %q: %s", node, errs[0])
	}
	return ""
}

func checkPool(name, slicePool string) string {
	if len(name) > resourceapi.DeviceAttributeMaxValueLength {
		return fmt.Sprintf("name is %d bytes, the limit is %d for attribute %s", len(name), resourceapi.DeviceAttributeMaxValueLength, AttributePool)
	}
	if len(slicePool) > resourceapi.PoolNameMaxLength {
		return fmt.Sprintf("name with the node prefix is %d bytes, the limit is %d", len(slicePool), resourceapi.PoolNameMaxLength)
	}
	for part := range strings.SplitSeq(name, "/") {
		if errs := validation.IsDNS1123Subdomain(part); len(errs) > 0 {
			return "invalid name: " + errs[0]
		}
	}
	return ""
}

// limits validates devices. It caches results for attribute names, which most devices share.
type limits struct {
	driver string
	names  map[resourceapi.QualifiedName]string // results of checkName
	semver *regexp.Regexp
}

func newLimits(driver string) limits {
	// semver.org, 2.0.0: three numbers without leading zeros, then -pre.release, then +build.
	const number, build = `(0|[1-9][0-9]*)`, `[0-9A-Za-z-]+`
	const pre = `(` + number + `|[0-9]*[A-Za-z-][0-9A-Za-z-]*)`
	return limits{
		driver: driver,
		names:  map[resourceapi.QualifiedName]string{},
		semver: regexp.MustCompile(`^` + number + `\.` + number + `\.` + number + `(-` + pre + `(\.` + pre + `)*)?(\+` + build + `(\.` + build + `)*)?$`),
	}
}

func (l limits) checkDevice(d resourceapi.Device) string {
	if errs := validation.IsDNS1123Label(d.Name); len(errs) > 0 {
		return "invalid name: " + errs[0]
	}
	if len(d.Attributes) > resourceapi.ResourceSliceMaxAttributesAndCapacitiesPerDevice {
		return fmt.Sprintf("has %d attributes, the limit is %d", len(d.Attributes), resourceapi.ResourceSliceMaxAttributesAndCapacitiesPerDevice)
	}
	values := 0
	var worst, why string // report the first by name, for a stable message
	for name, a := range d.Attributes {
		values += max(1, len(a.IntValues)+len(a.BoolValues)+len(a.StringValues)+len(a.VersionValues))
		if reason := l.checkAttribute(d, name, a); reason != "" && (why == "" || string(name) < worst) {
			worst = string(name)
			why = reason
		}
	}
	switch {
	case why != "":
		return fmt.Sprintf("attribute %q: %s", worst, why)
	case values > resourceapi.ResourceSliceMaxAttributeValuesPerDevice:
		return fmt.Sprintf("has %d attribute values, the limit is %d", values, resourceapi.ResourceSliceMaxAttributeValuesPerDevice)
	}
	return ""
}

func (l limits) checkAttribute(d resourceapi.Device, name resourceapi.QualifiedName, a resourceapi.DeviceAttribute) string {
	reason, seen := l.names[name]
	if !seen {
		reason = checkName(string(name))
		l.names[name] = reason
	}
	if reason != "" {
		return reason
	}
	// Unqualified names are in the driver's domain, so a selector would be ambiguous.
	if bare, ours := strings.CutPrefix(string(name), l.driver+"/"); ours {
		if _, twice := d.Attributes[resourceapi.QualifiedName(bare)]; twice {
			return fmt.Sprintf("duplicates %q", bare)
		}
	}
	return l.checkValue(a)
}

func checkName(name string) string {
	id := name
	if domain, rest, qualified := strings.Cut(name, "/"); qualified {
		id = rest
		if len(domain) > resourceapi.DeviceMaxDomainLength {
			return fmt.Sprintf("domain is %d bytes, the limit is %d", len(domain), resourceapi.DeviceMaxDomainLength)
		}
		if errs := validation.IsDNS1123Subdomain(strings.ToLower(domain)); len(errs) > 0 {
			return "invalid domain: " + errs[0]
		}
	}
	if len(id) > resourceapi.DeviceMaxIDLength {
		return fmt.Sprintf("name is %d bytes, the limit is %d", len(id), resourceapi.DeviceMaxIDLength)
	}
	if errs := content.IsCIdentifier(id); len(errs) > 0 {
		return "invalid name: " + errs[0]
	}
	return ""
}

func (l limits) checkValue(a resourceapi.DeviceAttribute) string {
	kinds := 0
	for _, has := range []bool{
		a.IntValue != nil, a.BoolValue != nil, a.StringValue != nil, a.VersionValue != nil,
		a.IntValues != nil, a.BoolValues != nil, a.StringValues != nil, a.VersionValues != nil,
	} {
		if has {
			kinds++
		}
	}
	if kinds != 1 {
		return fmt.Sprintf("has %d value types, must have exactly one", kinds)
	}

	switch {
	case a.StringValue != nil:
		return checkText(*a.StringValue)
	case a.VersionValue != nil:
		return l.checkVersion(*a.VersionValue)
	case a.IntValue != nil || a.BoolValue != nil:
		return ""
	case len(a.IntValues)+len(a.BoolValues)+len(a.StringValues)+len(a.VersionValues) == 0:
		return "value list is empty"
	}

	for _, text := range a.StringValues {
		if reason := checkText(text); reason != "" {
			return reason
		}
	}
	for _, version := range a.VersionValues {
		if reason := l.checkVersion(version); reason != "" {
			return reason
		}
	}
	return ""
}

func checkText(text string) string {
	switch {
	case len(text) > resourceapi.DeviceAttributeMaxValueLength:
		return fmt.Sprintf("value %q is %d bytes, the limit is %d", text, len(text), resourceapi.DeviceAttributeMaxValueLength)
	case !utf8.ValidString(text): // the stored value would differ and be rewritten forever
		return fmt.Sprintf("value %q is not valid UTF-8", text)
	}
	return ""
}

func (l limits) checkVersion(version string) string {
	if reason := checkText(version); reason != "" {
		return reason
	}
	if !l.semver.MatchString(version) {
		return fmt.Sprintf("value %q is not a semantic version", version)
	}
	return ""
}
