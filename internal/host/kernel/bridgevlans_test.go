// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// The package bridgevlan tests the VLANs themselves.
func TestVLANsAreReadOnlyAfterAChangeOfABridge(t *testing.T) {
	kerneltest.NeedIP(t)
	var table kernel.LinkTable
	defer table.Close()
	onHost(t, "link add vbr type bridge; link add vport master vbr type veth peer name vother")
	defer onHost(t, "link del vbr; link del vport")
	keeps := func(change func()) bool {
		_, err := table.Update()
		must(t, err)
		_, err = table.VLANs()
		must(t, err)
		change()
		_, err = table.Update()
		must(t, err)
		return table.HasVLANs()
	}

	// The kernel may notify the setup late.
	eventually.True(t, "the periodic listing to keep the VLANs", func() bool { return keeps(table.Age) })
	eventually.True(t, "a change of another link to keep the VLANs", func() bool {
		return keeps(func() { onHost(t, "link set vother up; link set vother down") })
	})

	for name, change := range map[string]func(){
		"the bridge":                  func() { onHost(t, "link set vbr mtu 1300") },
		"a port":                      func() { onHost(t, "link set vport mtu 1400") },
		"a port, just before listing": func() { onHost(t, "link set vport mtu 1450"); table.Age() },
		"an overflow":                 func() { onHost(t, changeMTU("vother", 2000)) },
	} {
		if keeps(change) {
			t.Errorf("%s: the VLANs were kept, want them read again", name)
		}
	}
}
