// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package multuscache reads the cache files that Multus leaves on a node, so that DEL and GC can clean
// up pods that Multus attached. There are two kinds:
//
//   - The scratch file <cniDir>/<containerID> is a JSON array with one element per attachment.
//   - libcni's result files <cniDir>/results/<network>-<containerID>-<ifName> hold the configuration,
//     arguments and result of one ADD, in the cniCacheV1 format.
//
// A corrupt element or result file does not hide the others. Nothing outside cniDir is read or
// removed, even through a symbolic link. Weft never writes these files.
package multuscache

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/selection"
)

// Entry is one attachment in a scratch file.
type Entry struct {
	Index        int    // position in the file; 0 is the primary network
	Name         string // as in network-status: namespace/name of the NAD, or the conf's name
	IfName       string // requested interface name, if any
	MAC          string
	GUID         string // InfiniBand
	IPs          []string
	Gateways     []netip.Addr
	DeviceID     string
	ResourceName string
	Conf         []byte // conf or conflist, byte for byte
	// Plugins, if set, overrides the plugins in Conf. For a conflist named by path, Multus 4.2.1
	// to 4.3.0 strips all plugin-specific keys from Conf and keeps them only here.
	Plugins [][]byte
	IsList  bool // Multus ran Conf as a conflist, even if it has a top-level type
}

// element is the JSON form of an Entry.
type element struct {
	Name         string                       `json:"Name"`
	IfName       string                       `json:"ifnameRequest"`
	MAC          string                       `json:"macRequest"`
	GUID         string                       `json:"infinibandGUIDRequest"`
	IPs          []string                     `json:"ipRequest"`
	Gateways     []netip.Addr                 `json:"default-route"`
	DeviceID     string                       `json:"deviceID"`
	ResourceName string                       `json:"resourceName"`
	Bytes        []byte                       `json:"Bytes"` // in JSON: base64
	ConfList     struct{ Plugins []struct{} } // lacks plugin-specific keys
	List         struct {
		Plugins []struct{ Bytes []byte }
	} `json:"CNINetworkConfigList"`
}

// pluginConfs returns the plugin configurations in CNINetworkConfigList.
func (elem *element) pluginConfs() [][]byte {
	var confs [][]byte
	for _, p := range elem.List.Plugins {
		confs = append(confs, p.Bytes)
	}
	return confs
}

// Parse decodes a scratch file. It returns the valid entries even when the error lists invalid ones.
func Parse(data []byte) ([]Entry, error) {
	var raws []json.RawMessage
	if err := json.Unmarshal(data, &raws); err != nil {
		return nil, fmt.Errorf("read cache file: %w", err)
	}

	var entries []Entry
	var errs []error
	for i, raw := range raws {
		var elem element
		if err := elem.decode(raw); err != nil {
			errs = append(errs, fmt.Errorf("read cache file: element %d: %w", i, err))
			continue
		}
		elem.Gateways = slices.DeleteFunc(elem.Gateways, func(a netip.Addr) bool { return !a.IsValid() }) // "" decodes to the zero Addr
		entries = append(entries, Entry{
			Index:        i,
			Name:         elem.Name,
			IfName:       elem.IfName,
			MAC:          elem.MAC,
			GUID:         elem.GUID,
			IPs:          elem.IPs,
			Gateways:     elem.Gateways,
			DeviceID:     elem.DeviceID,
			ResourceName: elem.ResourceName,
			Conf:         elem.Bytes,
			Plugins:      elem.pluginConfs(),
			IsList:       len(elem.ConfList.Plugins) > 0,
		})
	}
	return entries, errors.Join(errs...)
}

// ifName returns the interface name that Multus chose for the entry.
func (e *Entry) ifName(podNetwork string) string {
	switch {
	case e.IfName != "":
		return e.IfName
	case e.Index == 0:
		return podNetwork
	}
	return "net" + strconv.Itoa(e.Index)
}

// attachment converts the entry without consulting its result file.
func (e *Entry) attachment(podNetwork string) (Attachment, error) {
	object := fmt.Sprintf("cache file element %d", e.Index)
	network, err := netconf.ParseNetwork(e.Conf, object)
	if e.IsList {
		network, err = netconf.ParseFile(e.Conf, nil, object)
	}
	if err != nil {
		return Attachment{}, err
	}
	// The configuration's name and the NAD's name default to each other.
	if name := path.Base(e.Name); network.Name == "" && netconf.NetworkName(name) == nil {
		network.Name = name
	}
	return Attachment{
		Network:       cmp.Or(e.Name, network.Name),
		IfName:        e.ifName(podNetwork),
		Default:       e.Index == 0,
		Conf:          network,
		RuntimeConfig: e.runtimeConfig(),
		Gateways:      e.Gateways,
		DeviceID:      e.DeviceID,
		ResourceName:  e.ResourceName,
	}, nil
}

// runtimeConfig rebuilds the capability arguments. Multus does not store port mappings and bandwidth
// in the scratch file.
func (e *Entry) runtimeConfig() map[string]json.RawMessage {
	args := map[string]json.RawMessage{}
	text := func(capability, value string) {
		if value != "" {
			args[capability] = netconf.String(value)
		}
	}
	text("mac", e.MAC)
	text("infinibandGUID", e.GUID)
	text("deviceID", e.DeviceID)
	if len(e.IPs) > 0 {
		args["ips"] = netconf.StringList(e.IPs)
	}
	if len(args) == 0 {
		return nil
	}
	return args
}

func (elem *element) decode(raw []byte) error {
	if err := json.Unmarshal(raw, elem); err != nil {
		return err
	}
	if len(elem.Bytes) == 0 {
		return errors.New("configuration is missing")
	}
	if elem.IfName == "" {
		return nil
	}
	return selection.InterfaceName(elem.IfName)
}
