// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Tuning holds the settings beyond LinkState that NET_ADMIN can change and that a link keeps when it
// changes namespace. They are in the running kernel's format, and valid only until a reboot.
type Tuning struct {
	Attributes map[uint16][]byte `json:"attributes,omitempty"` // by IFLA type
	Ethtool    map[uint32][]byte `json:"ethtool,omitempty"`    // by the command that reads them
}

var tunedAttributes = []uint16{
	unix.IFLA_BROADCAST, unix.IFLA_TXQLEN, unix.IFLA_LINKMODE, unix.IFLA_IFALIAS, unix.IFLA_GROUP, unix.IFLA_GSO_MAX_SEGS,
	unix.IFLA_GSO_MAX_SIZE, unix.IFLA_GRO_MAX_SIZE, unix.IFLA_GSO_IPV4_MAX_SIZE, unix.IFLA_GRO_IPV4_MAX_SIZE,
}

// ethtoolSetting is a pair of commands. Their structs consist of the command and 32-bit words.
type ethtoolSetting struct {
	name     string
	get, set uint32
	words    int
}

// featureBlocks is the kernel's ETHTOOL_DEV_FEATURE_WORDS.
const featureBlocks = 2

var ethtoolSettings = []ethtoolSetting{
	{"features", unix.ETHTOOL_GFEATURES, unix.ETHTOOL_SFEATURES, 1 + 4*featureBlocks},
	{"private flags", unix.ETHTOOL_GPFLAGS, unix.ETHTOOL_SPFLAGS, 1},
	{"channels", unix.ETHTOOL_GCHANNELS, unix.ETHTOOL_SCHANNELS, 8},
	{"ring sizes", unix.ETHTOOL_GRINGPARAM, unix.ETHTOOL_SRINGPARAM, 8},
	{"interrupt coalescing", unix.ETHTOOL_GCOALESCE, unix.ETHTOOL_SCOALESCE, 22},
}

// Tuning reads a link's tuning. It omits the ethtool settings that the driver does not report.
func (h *Host) Tuning(ns Namespace, index int) (t Tuning, err error) {
	err = change(ns, index, func(n *Netns, l netlink.Link) error {
		t, err = n.tuning(l)
		return err
	})
	return t, wrap(fmt.Sprint("read the tuning of link ", index), err)
}

func (n *Netns) tuning(l netlink.Link) (Tuning, error) {
	t := Tuning{Attributes: map[uint16][]byte{}, Ethtool: map[uint32][]byte{}}
	request, err := n.request(unix.RTM_GETLINK, unix.NLM_F_ACK, l.Attrs().Index)
	if err != nil {
		return t, err
	}
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil {
		return t, noLink(err)
	}
	if len(answers) == 0 {
		return t, ErrNoLink
	}

	for _, kind := range tunedAttributes {
		if value := attribute(answers[0][unix.SizeofIfInfomsg:], kind); value != nil || kind == unix.IFLA_IFALIAS {
			t.Attributes[kind] = value
		}
	}

	for _, s := range ethtoolSettings {
		words := make([]uint32, s.words)
		if s.get == unix.ETHTOOL_GFEATURES {
			words[0] = featureBlocks
		}
		if words, err = n.ethtool(l, s.get, words); err != nil {
			continue
		}
		if s.get == unix.ETHTOOL_GFEATURES { // from available, requested, active and fixed to a mask and a value
			words = []uint32{featureBlocks, words[1], words[1] & words[2], words[5], words[5] & words[6]}
		}
		for _, word := range words {
			t.Ethtool[s.get] = binary.NativeEndian.AppendUint32(t.Ethtool[s.get], word)
		}
	}
	return t, nil
}

// SetTuning writes the settings that differ. Every one is attempted and the errors are joined.
func (h *Host) SetTuning(ns Namespace, index int, want Tuning) error {
	return change(ns, index, func(n *Netns, l netlink.Link) error {
		got, err := n.tuning(l)
		if err != nil {
			return err
		}
		var errs []error
		for _, kind := range slices.Sorted(maps.Keys(want.Attributes)) {
			if value := want.Attributes[kind]; !bytes.Equal(value, got.Attributes[kind]) {
				errs = append(errs, wrap(fmt.Sprintf("restore netlink attribute %d of %s", kind, l.Attrs().Name), n.setAttribute(index, kind, value)))
			}
		}
		for _, s := range ethtoolSettings {
			value := want.Ethtool[s.get]
			if value == nil || bytes.Equal(value, got.Ethtool[s.get]) {
				continue
			}
			words := make([]uint32, len(value)/4)
			if _, err = binary.Decode(value, binary.NativeEndian, words); err == nil {
				_, err = n.ethtool(l, s.set, words)
			}
			if !errors.Is(err, unix.EOPNOTSUPP) { // then no pod has set it either
				errs = append(errs, wrap(fmt.Sprintf("restore the %s of %s", s.name, l.Attrs().Name), err))
			}
		}
		return errors.Join(errs...)
	})
}

func (n *Netns) setAttribute(index int, kind uint16, value []byte) error {
	request, err := n.request(unix.RTM_SETLINK, unix.NLM_F_ACK, index)
	if err != nil {
		return err
	}
	request.AddData(nl.NewRtAttr(int(kind), value))
	_, err = request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// ethtool runs a command and returns the words as the kernel left them.
func (n *Netns) ethtool(l netlink.Link, command uint32, words []uint32) ([]uint32, error) {
	fd, err := n.socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var data [32]uint32 // larger than every struct, whatever a record holds
	data[0] = command
	size := copy(data[1:], words)
	request := struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data *[32]uint32
		_    [24]byte
	}{data: &data}
	copy(request.name[:], l.Attrs().Name)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return nil, errno
	}
	return data[1 : 1+size], nil
}
