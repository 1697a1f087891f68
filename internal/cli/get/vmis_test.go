// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Problems appear in the wide table and in explain, and make the VM not OK.
func TestVMIRemarks(t *testing.T) {
	m := snapshot.VM{
		Namespace: "ns",
		Name:      "web",
		State:     "running",
		Agent:     "silent",
		Interfaces: []snapshot.Interface{{
			Name: "default", IP: "10.0.0.5", IPs: []string{"10.0.0.5"}, InterfaceName: "eth0",
			Values: []vmistatus.Value{{Field: "ipAddresses", Value: "10.0.0.5", Source: "guest-agent", Rule: "guest-alone"}},
		}},
		Differs: []string{"default: the status lacks it"},
	}
	list := &VMIList{VMIs: []snapshot.VM{m}, Unseen: Truncated(2, "VMI")}

	var narrow, wide, explained strings.Builder
	e, err := list.Explain("ns/web")
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{list.Table(false)(&narrow), list.Table(true)(&wide), e.WriteTable(&explained)} {
		if err != nil {
			t.Error(err)
		}
	}

	const remark = "ns/web: status differs: default: the status lacks it"
	if strings.Contains(narrow.String(), remark) || !strings.Contains(wide.String(), remark) || !strings.Contains(explained.String(), remark) {
		t.Errorf("narrow:\n%s\nwide:\n%s\nexplained:\n%s", &narrow, &wide, &explained)
	}
	if e.OK || !strings.Contains(explained.String(), "guest-alone") || len(list.Unseen) != 1 {
		t.Errorf("OK %v, unseen %q, explained:\n%s", e.OK, list.Unseen, &explained)
	}
}

// tableOf adapts a print function for table.
type tableOf func(io.Writer) error

func (o tableOf) WriteTable(w io.Writer) error { return o(w) }

// Without reports the list shows each VMI's status, or why it cannot be decoded.
func TestVMIsOfServer(t *testing.T) {
	api := objects{"VirtualMachineInstance": {
		`{"metadata":{"namespace":"web","name":"a","uid":"u1"},"status":{"interfaces":[
			{"name":"default","mac":"02:00:00:00:00:01","ipAddress":"10.0.0.5","ipAddresses":["10.0.0.5","fd00::5"],"interfaceName":"eth0","infoSource":"domain, guest-agent","queueCount":2,"linkState":"up"},
			{"name":"red","podInterfaceName":"podb1f51a511f1","infoSource":"multus-status"}]}}`,
		`{"metadata":{"namespace":"web","name":"new"}}`,
		`{"metadata":{"namespace":"web","name":"torn"},"status":{"interfaces":"none"}}`,
		`{"metadata":{"namespace":"other","name":"a"}}`,
	}}

	list, err := VMIs(t.Context(), api, "web", "")
	if err != nil {
		t.Fatal(err)
	}
	if len(list.Unseen) != 1 || !strings.Contains(list.Unseen[0], "no VMINetworkReport") {
		t.Errorf("not seen: %q", list.Unseen)
	}

	for what, c := range map[string]struct{ got, want string }{
		"narrow": {table(t, tableOf(list.Table(false))), `NAMESPACE NAME STATE AGENT INTERFACE MAC ADDRESSES IN THE GUEST SOURCES
web a unknown unknown default 02:00:00:00:00:01 10.0.0.5,fd00::5 eth0 domain,guest-agent
web a unknown unknown red - - - multus-status
web new unknown unknown - - - - -
web torn unknown unknown - - - - -`},
		"wide": {table(t, tableOf(list.Table(true))), `NAMESPACE NAME STATE AGENT INTERFACE MAC ADDRESSES IN THE GUEST SOURCES IN THE POD QUEUES LINK READ GUEST READ
web a unknown unknown default 02:00:00:00:00:01 10.0.0.5,fd00::5 eth0 domain,guest-agent - 2 up - -
web a unknown unknown red - - - multus-status podb1f51a511f1 - - - -
web new unknown unknown - - - - - - - - - -
web torn unknown unknown - - - - - - - - - -
web/torn: unreadable: decode the VMI: json: cannot unmarshal string into Go struct field VirtualMachineInstance.status.interfaces of type []v1.VirtualMachineInstanceNetworkInterface`},
	} {
		if d := cmp.Diff(c.want, c.got); d != "" {
			t.Errorf("%s (-want +got):\n%s", what, d)
		}
	}
	for name, ok := range map[string]bool{"a": true, "new": true, "torn": false} {
		one, err := VMIs(t.Context(), api, "web", name)
		if err != nil {
			t.Fatal(err)
		}
		if e, err := one.Explain("web/" + name); err != nil || e.VMI.Name != name || e.OK != ok {
			t.Errorf("%s: %+v, %v, want OK %t", name, e, err, ok)
		}
	}

	none, err := VMIs(t.Context(), api, "web", "gone")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := none.Explain("web/gone"); err == nil || !strings.Contains(err.Error(), "VMI web/gone not found") {
		t.Errorf("unknown VMI: %v", err)
	}
}

// A hung domain is reported, and the others are read over a new connection.
func TestVMIsOfLibvirt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := libvirttest.New("one", "stuck", "two")
		defer f.Drop()
		f.Set(func() { f.Stuck = "stuck" })
		var dialled int
		dial := func(context.Context) (net.Conn, error) {
			dialled++
			return f.Dial(), nil
		}

		const limit = 300 * time.Millisecond // all others answer at once
		list, err := LibvirtVMIs(t.Context(), dial, "qemu:///system", limit)
		require.NoError(t, err)

		assert.Equal(t, `NAMESPACE NAME STATE AGENT INTERFACE MAC ADDRESSES IN THE GUEST SOURCES
- one running connected default 02:00:00:00:00:01 10.0.0.5 eth0 domain,guest-agent
- stuck unknown unknown - - - - -
- two running connected default 02:00:00:00:00:01 10.0.0.5 eth0 domain,guest-agent`, table(t, tableOf(list.Table(false))), "table")
		assert.Contains(t, list.VMIs[1].Fault, errLibvirtTimeout.Error())
		assert.Equal(t, 2, dialled, "want another connection after the one that was stuck")
		assert.Equal(t, "00000000-0000-0000-0000-000000000000", list.VMIs[0].UID)
		assert.Empty(t, list.Unseen)
		assert.Empty(t, list.VMIs[0].Differs)
	})
}

// A missing or silent libvirt is an error.
func TestNoLibvirt(t *testing.T) {
	defer goleak.VerifyNone(t)
	path := filepath.Join(t.TempDir(), "none")
	local, err := source.ParseLocal("qemu+unix:///system?socket="+path, "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = LibvirtVMIs(t.Context(), local.Dial, local.Name, time.Minute)
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "connect to libvirt") || !strings.Contains(err.Error(), path) {
		t.Errorf("no socket: %v", err)
	}
	f := libvirttest.New("one")
	defer f.Drop()
	f.Set(func() { f.Silent = true })
	_, err = LibvirtVMIs(t.Context(), func(context.Context) (net.Conn, error) { return f.Dial(), nil }, "qemu:///system", 50*time.Millisecond)
	if !errors.Is(err, errLibvirtTimeout) {
		t.Errorf("silent: %v", err)
	}
}

func TestVMIReportMayBeStale(t *testing.T) {
	for _, c := range []struct {
		ip, differences string
		warns           bool
	}{{"10.0.0.5", "", false}, {"10.0.0.6", "", true}, {"10.0.0.6", `"known"`, false}} {
		list, err := VMIs(t.Context(), objects{
			"VirtualMachineInstance": {`{"metadata":{"name":"a","uid":"u"},"spec":{"domain":{"devices":{"interfaces":[{"name":"lan"}]}}},
				"status":{"interfaces":[{"name":"lan","ipAddresses":["10.0.0.5"]}]}}`},
			"VMINetworkReport": {`{"metadata":{"name":"a","ownerReferences":[{"uid":"u","controller":true}]},
				"status":{"differences":[` + c.differences + `],"interfaces":[{"name":"lan","ipAddresses":["` + c.ip + `"]}]}}`},
		}, "", "")
		require.NoError(t, err)
		got := strings.Join(list.Unseen, "\n")
		assert.Equal(t, c.warns, got != "", c)
		if c.warns {
			assert.Contains(t, got, `"10.0.0.5" in the VMI status`, c)
			assert.Contains(t, got, "stale", c)
		}
	}
}
