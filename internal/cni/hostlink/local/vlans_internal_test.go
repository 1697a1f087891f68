// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package local

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// card has one PF with two VFs, of which the second is on VLAN 20.
type card struct{}

const cardPF = "0000:03:00.0"

func (card) Function(device pci.Addr) (pci.Function, error) {
	function, ok := map[pci.Addr]pci.Function{
		cardPF:         {VFID: -1},
		"0000:03:10.0": {PF: cardPF, VFID: 0},
		"0000:03:10.1": {PF: cardPF, VFID: 1},
	}[device]
	if !ok {
		return function, fs.ErrNotExist
	}
	return function, nil
}

func (card) VF(pf pci.Addr, vf int) (kernel.VF, error) {
	if pf != cardPF {
		return kernel.VF{}, fs.ErrNotExist
	}
	return []kernel.VF{{}, {VLAN: 20}}[vf], nil
}

func TestVFsVLANIsReadFromItsPF(t *testing.T) {
	for name, c := range map[string]struct {
		device pci.Addr
		want   int
	}{
		"a VF on a VLAN": {"0000:03:10.1", 20},
		"an untagged VF": {"0000:03:10.0", 0},
		"the PF":         {cardPF, 0},
		"no such device": {"0000:04:00.0", 0},
	} {
		assert.Equal(t, c.want, vlanOfVF(card{}, c.device), name)
	}
}
