// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// serveReports runs an agent that replies to reports with the given responses, repeating the last.
// For a nil response it disconnects.
func (f *fixture) serveReports(responses []*protocol.Response) {
	socket := filepath.Join(f.dir, "agent.sock")
	l := listenAt(f.t, socket)
	f.t.Cleanup(func() { l.Close() })
	delete(f.conf, "manifests")
	f.conf["agentSocket"] = socket
	open := func(*netconf.Conf) (planner.Source, error) { return unclaimed{}, nil }
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = protocol.Serve(conn, conn, func(req protocol.Request) protocol.Response {
				if req.Verb == protocol.VerbPlan {
					res := planner.Handle(f.t.Context(), req, open, nil)
					res.Report = true
					return res
				}
				res := responses[0]
				if len(responses) > 1 {
					responses = responses[1:]
				}
				if res == nil {
					conn.Close()
					return protocol.Response{}
				}
				return *res
			})
			conn.Close()
		}
	}()
}

func TestAddWaitsForNetworkStatus(t *testing.T) {
	t.Parallel()
	refused := &protocol.Response{Error: &protocol.Error{Code: uint(cnierr.TryLater), Msg: "cannot write network-status"}}
	for name, c := range map[string]struct {
		responses []*protocol.Response
		starts    bool
	}{
		"written":                 {[]*protocol.Response{{Done: true}}, true},
		"refused":                 {[]*protocol.Response{refused}, false},
		"written after a restart": {[]*protocol.Response{nil, nil, {Done: true}}, true},
		"refused after a restart": {[]*protocol.Response{nil, refused}, false},
		"agent keeps crashing":    {[]*protocol.Response{nil}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.serveReports(c.responses)
			// weft-cni could plan this pod by itself, but must not.
			f.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": map[string]string{}}
			f.conf["delegates"] = append(f.conf["delegates"].([]any), f.delegate("pb", "cniVersion", "1.0.0", "name", "second"))
			if c.starts {
				f.ok("ADD")
				f.wantCalls("pa ADD eth0", "pb ADD net1")
				return
			}
			f.wantError("ADD", cnierr.TryLater, "network-status")
			f.wantCalls("pa ADD eth0", "pb ADD net1", "pb DEL net1", "pa DEL eth0")
			f.wantClean()
		})
	}
}

func TestPlainPodStartsWithoutNetworkStatus(t *testing.T) {
	f := newFixture(t)
	f.serveReports([]*protocol.Response{nil})
	f.warns("network-status will be written", "ADD")
	f.wantCalls("pa ADD eth0")
}
