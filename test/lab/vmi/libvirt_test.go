// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab/guest"
)

// plainLibvirt checks get vmis --libvirt.
func plainLibvirt(t *testing.T, p *guest.Pod, g *guest.Guest) {
	t.Helper()
	all, err := getVMIs(t, "--libvirt", "qemu+unix:///session?socket="+p.Path("run/libvirt/libvirt-sock"))
	require.NoError(t, err)
	require.Len(t, all, 1)
	require.Equal(t, g.Name, all[0].Name)
	require.Equal(t, "running", all[0].State)
	require.Equal(t, "connected", all[0].Agent)
	want := []entry{
		{Name: "default", MAC: "02:00:00:00:00:01", IP: "10.0.15.15", IPs: []string{"10.0.15.15", "fe80::ff:fe00:1"}, InterfaceName: "eth0", InfoSource: "domain, guest-agent", LinkState: "up"},
		{Name: "red", MAC: "02:00:00:00:00:02", IP: "10.0.16.15", IPs: []string{"10.0.16.15", "fe80::ff:fe00:2"}, InterfaceName: "eth1", InfoSource: "domain, guest-agent", LinkState: "up"},
	}
	assert.Equal(t, want, all[0].Interfaces, "interfaces")
}
