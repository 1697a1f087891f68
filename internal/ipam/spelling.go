// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// Known keys. A name that ends in _ is a prefix.
const (
	rangeNames     = "range range_start range_end exclude"
	hostLocalNames = "subnet rangeStart rangeEnd"
	ipamNames      = rangeNames + " type ipRanges gateway addresses routes dns network_name enable_overlapping_ranges" +
		" node_slice_size configuration_path order sticky probe" +
		" kubernetes datastore etcd_ leader_ log_ reconciler_cron_expression sleep_for_race"
)

// limitNames are the keys without which a range would be larger.
const limitNames = "range_start range_end rangeStart rangeEnd exclude gateway"

// memberNames returns the keys of a JSON object as written, with repetitions.
func memberNames(object []byte) (names []string) {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil
	}
	for d.More() {
		key, _ := d.Token()
		name, ok := key.(string)
		if !ok || d.Decode(new(json.RawMessage)) != nil {
			break
		}
		names = append(names, name)
	}
	return names
}

func listed(names, key string) bool {
	return slices.ContainsFunc(strings.Fields(names), func(name string) bool {
		return strings.EqualFold(name, key) || (strings.HasSuffix(name, "_") && strings.HasPrefix(key, name))
	})
}

// checkKeys reports the unknown and repeated keys of an object. Those that seem meant to limit a range
// are errors. names are the keys of whereabouts, and more those that only Type has.
func (p *parser) checkKeys(field string, object []byte, names, more string) {
	if p.Type != TypeWhereabouts {
		names += " " + more
	}
	seen := map[string]bool{}
	for _, key := range memberNames(object) {
		at := field + "." + strings.Trim(quote(key), `"`)
		want := intended(key)
		switch known := listed(names, key); {
		case known && seen[strings.ToLower(key)] && listed(limitNames+" range subnet routes", key):
			p.tolerated(at, "is written twice, so one value would be ignored; keep one")
		case known:
			seen[strings.ToLower(key)] = true
		case p.Type != TypeWhereabouts && strings.EqualFold(key, "nodes"):
			p.errorf(at, `has no effect here; write "ranges": [[{"nodes": {"LABEL": "VALUE"}, "use": {"subnet": ...}}]]`)
		case want != "" && listed(names, want):
			p.tolerated(at, "is an unknown key and has no effect; did you mean %s?", want)
		default:
			problem := Problem{at, "is an unknown key and has no effect"}
			if len(p.unknown) < maxProblems {
				p.unknown = append(p.unknown, problem)
			}
		}
	}
}

// intended returns the key for a range or one of its limits that an unknown key resembles, or "".
func intended(key string) string {
	plain := strings.NewReplacer("_", "", "-", "", " ", "").Replace(strings.ToLower(key))
	for _, spellings := range []string{
		"ipRanges ipranges ranges", "range range subnet", "range_start rangestart rangebegin rangefirst start startip",
		"range_end rangeend rangestop rangelast end endip", "exclude exclude excludeips exclusions", "gateway gateway gw",
	} {
		all := strings.Fields(spellings)
		if slices.Contains(all[1:], plain) || (len(all[1]) > len("range") && similar(plain, all[1])) {
			return all[0]
		}
	}
	return ""
}

// similar reports whether two words differ in at most two adjacent letters.
func similar(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return max(len(a), len(b)) <= 2
}

// misplacedLimits reports limits that are next to the ipam object. Some plugins have their own gateway
// key, so that one is only reserved.
func (p *parser) misplacedLimits(plugin []byte) {
	for _, key := range memberNames(plugin) {
		if p.Type != TypeWhereabouts && listed(limitNames, key) && !strings.EqualFold(key, "gateway") {
			p.errorf(key, "has no effect here; move it into ipam")
		}
	}
}
