// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// claimed is a planner source whose pod has a DRA device and no secondary network.
type claimed struct {
	r   *fixture
	err error
	got *[]string // the delegate calls before the handover, then the request's fields
}

func (c claimed) Pod(_ context.Context, namespace, name string) (*plan.Pod, error) {
	return &plan.Pod{Namespace: namespace, Name: name, UID: "uid-1"}, nil
}

func (c claimed) NAD(context.Context, plan.NADRef) (plan.NAD, error) { return plan.NAD{}, nil }

func (c claimed) Devices(context.Context, *plan.Pod) (map[string][]string, error) {
	return map[string][]string{}, nil
}

func (c claimed) Warnings() []cnierr.Warning { return nil }

func (c claimed) Prepared(string) ([]string, error) { return []string{"sriov0"}, nil }

func (c claimed) Handover(_ context.Context, req protocol.HandoverRequest) error {
	*c.got = append(c.r.calls(), req.PodUID, req.Sandbox.ContainerID)
	*c.got = append(*c.got, req.IfNames...)
	return c.err
}

// unclaimed is the same without the device.
type unclaimed struct{ claimed }

func (unclaimed) Prepared(string) []string { return nil }

// serveAgent serves planner requests, one connection at a time.
func serveAgent(l net.Listener, src planner.Source) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = protocol.Serve(conn, conn, func(req protocol.Request) protocol.Response {
			return planner.Handle(context.Background(), req, func(*netconf.Conf) (planner.Source, error) { return src, nil }, nil)
		})
		conn.Close()
	}
}

// Devices are handed over after the delegates. If that fails, the ADD is rolled back.
func TestHandover(t *testing.T) {
	f := newFixture(t)
	socket := filepath.Join(f.dir, "agent.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var got []string
	src := &claimed{r: f, got: &got}
	go serveAgent(listener, src)
	delete(f.conf, "manifests")
	f.conf["agentSocket"] = socket
	f.ok("ADD")
	if want := []string{"pa ADD eth0", "uid-1", "cid1", "eth0"}; !slices.Equal(got, want) {
		t.Errorf("the hand-over saw %v, not %v", got, want)
	}
	f.ok("DEL")
	f.calls()

	src.err = cnierr.New(cnierr.Config, "device d", "", "podIfName \"eth0\" is taken")
	f.wantError("ADD", cnierr.Config, "podIfName")
	f.wantCalls("pa DEL eth0")
	f.wantClean()
}
