// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"

	"github.com/weftnet/weft/internal/errtext"
)

// keys is the "ipam" object as written. As in whereabouts, letter case does not matter.
type keys struct {
	rangeKeys
	Type        string            `json:"type,omitempty"`
	IPRanges    []json.RawMessage `json:"ipRanges,omitempty"`
	Gateway     string            `json:"gateway,omitempty"`
	RangeSets   []json.RawMessage `json:"ranges,omitempty"`
	Addresses   []staticKeys      `json:"addresses,omitempty"`
	Routes      []json.RawMessage `json:"routes,omitempty"`
	DNS         dnsKeys           `json:"dns,omitzero"`
	Space       string            `json:"network_name,omitempty"`
	Overlapping *bool             `json:"enable_overlapping_ranges,omitempty"`
	SliceSize   string            `json:"node_slice_size,omitempty"`
	Path        string            `json:"configuration_path,omitempty"`
	Order       Order             `json:"order,omitempty"`
	Sticky      bool              `json:"sticky,omitempty"`
	Probe       *bool             `json:"probe,omitempty"`
}

type rangeKeys struct {
	Range   string   `json:"range,omitempty"`
	Start   string   `json:"range_start,omitempty"`
	End     string   `json:"range_end,omitempty"`
	Exclude []string `json:"exclude,omitempty"`

	// host-local's names
	Subnet     string `json:"subnet,omitempty"`
	RangeStart string `json:"rangeStart,omitempty"`
	RangeEnd   string `json:"rangeEnd,omitempty"`
}

type staticKeys struct {
	Address string `json:"address"`
	Gateway string `json:"gateway,omitempty"`
}

type dnsKeys struct {
	Nameservers []string `json:"nameservers,omitempty"`
	Domain      string   `json:"domain,omitempty"`
	Search      []string `json:"search,omitempty"`
	Options     []string `json:"options,omitempty"`
}

// fill sets the empty keys from the flat file.
func (k *keys) fill(flat *keys) {
	if k.Range == "" && k.Subnet == "" {
		k.Range, k.Subnet = flat.Range, flat.Subnet
	}
	if k.Start == "" && k.RangeStart == "" {
		k.Start, k.RangeStart = flat.Start, flat.RangeStart
	}
	if k.End == "" && k.RangeEnd == "" {
		k.End, k.RangeEnd = flat.End, flat.RangeEnd
	}
	k.Probe = cmp.Or(k.Probe, flat.Probe)
	k.Gateway, k.Space = cmp.Or(k.Gateway, flat.Gateway), cmp.Or(k.Space, flat.Space)
	k.SliceSize = cmp.Or(k.SliceSize, flat.SliceSize)
	k.Order = cmp.Or(k.Order, flat.Order)
	k.Sticky = k.Sticky || flat.Sticky
	k.DNS.Domain = cmp.Or(k.DNS.Domain, flat.DNS.Domain)
	fillList(&k.Exclude, flat.Exclude)
	fillList(&k.IPRanges, flat.IPRanges)
	fillList(&k.RangeSets, flat.RangeSets)
	fillList(&k.Addresses, flat.Addresses)
	fillList(&k.Routes, flat.Routes)
	fillList(&k.DNS.Nameservers, flat.DNS.Nameservers)
	fillList(&k.DNS.Search, flat.DNS.Search)
	fillList(&k.DNS.Options, flat.DNS.Options)
}

// forWhereabouts clears the keys that whereabouts does not have, so that a takeover changes no range.
func (k *rangeKeys) forWhereabouts() {
	k.Subnet = ""
	k.RangeStart = ""
	k.RangeEnd = ""
}

func fillList[T any](list *[]T, from []T) {
	if len(*list) == 0 {
		*list = from
	}
}

// FlatFiles returns the paths at which whereabouts looks for defaults, after configuration_path.
func FlatFiles() []string {
	const file = "/cni/net.d/whereabouts.d/whereabouts.conf"
	return []string{"/etc/kubernetes" + file, "/etc" + file, "/host/etc" + file}
}

// FlatPath returns the configuration_path of a plugin's configuration, or "".
func FlatPath(plugin []byte) string {
	var conf struct {
		IPAM struct {
			Path string `json:"configuration_path"`
		}
	}
	_ = json.Unmarshal(plugin, &conf) // Parse reports errors
	return conf.IPAM.Path
}

// TrimFlatFile reduces a flat file to the keys that Parse reads. The rest may hold passwords. The
// error quotes nothing from the file.
func TrimFlatFile(data []byte) ([]byte, error) {
	var k keys
	if problem := decode("", data, &k); problem != nil {
		return nil, problem
	}
	return json.Marshal(k)
}

// decode unmarshals the value of field.
func decode[T any](field string, data []byte, into *T) *Problem {
	err := json.Unmarshal(data, into)
	if err == nil {
		return nil
	}
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return &Problem{field, "is not valid JSON"}
	}
	want := map[reflect.Kind]string{reflect.String: "a string", reflect.Bool: "true or false", reflect.Slice: "an array"}
	return &Problem{
		Field: errtext.Path(field, wrong.Field),
		Text:  "contains a JSON " + wrong.Value + ", expected " + cmp.Or(want[wrong.Type.Kind()], "an object"),
	}
}
