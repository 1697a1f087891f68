// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab/box"
)

// A mishap is what happens to a simulated VM during one boot. The zero value is none.
type mishap struct {
	at     string // "ping", or the name of a process that has just started
	aborts bool   // QEMU exits
	hangs  bool   // the VM sends nothing more
	status string // the process ends with this status
}

// simulatedVM answers the requests of package box as the VM's init does.
type simulatedVM struct {
	mishaps []mishap // by boot
	errOn   error
	boots   int
	guest   net.Conn // nil while the VM is off
}

func (s *simulatedVM) powerOn(context.Context) (net.Conn, error) {
	if s.guest != nil {
		return nil, errors.New("the earlier QEMU still runs")
	}
	var next mishap
	if s.boots < len(s.mishaps) {
		next = s.mishaps[s.boots]
	}
	s.boots++
	if s.errOn != nil {
		return nil, s.errOn
	}

	owner, guest := net.Pipe()
	s.guest = guest
	go next.serve(guest)
	return owner, nil
}

func (s *simulatedVM) powerOff() error {
	if s.guest != nil {
		s.guest.Close()
	}
	s.guest = nil
	return nil
}

func (m mishap) serve(guest net.Conn) {
	defer guest.Close()
	answers := json.NewEncoder(guest)
	for requests := json.NewDecoder(guest); ; {
		var request struct {
			ID    int
			Start *box.Process
		}
		if requests.Decode(&request) != nil {
			return
		}

		step, status := "ping", "exit status 0"
		if request.Start != nil {
			step = request.Start.Name
			answers.Encode(map[string]any{"id": request.ID})
		}
		switch {
		case step != m.at:
		case m.aborts:
			return
		case m.hangs:
			io.Copy(io.Discard, guest)
			return
		default:
			status = m.status
		}

		if request.Start != nil {
			answers.Encode(map[string]any{"exited": step, "status": status})
		} else {
			answers.Encode(map[string]any{"id": request.ID})
		}
	}
}

func TestVMIsBootedOnceMoreOnlyIfItStopsBeforeWeftRuns(t *testing.T) {
	hang := mishap{at: "ping", hangs: true}
	abort := mishap{at: "ping", aborts: true}
	for name, c := range map[string]struct {
		vm    simulatedVM
		boots int
		want  string // in the error; empty for none
	}{
		"no mishap":                 {boots: 1},
		"it hangs while it boots":   {vm: simulatedVM{mishaps: []mishap{hang}}, boots: 2},
		"it aborts while it boots":  {vm: simulatedVM{mishaps: []mishap{abort}}, boots: 2},
		"it hangs during a command": {vm: simulatedVM{mishaps: []mishap{{at: "network", hangs: true}}}, boots: 2},
		"it aborts during setup":    {vm: simulatedVM{mishaps: []mishap{{at: "setup", aborts: true}}}, boots: 2},
		"both boots fail": {
			vm:    simulatedVM{mishaps: []mishap{abort, hang}},
			boots: 2,
			want:  "second boot: box vm1 did not answer",
		},
		"a command fails in a healthy VM": {
			vm:    simulatedVM{mishaps: []mishap{{at: "setup", status: "exit status 1"}}},
			boots: 1,
			want:  "run setup: exit status 1",
		},
		"QEMU is missing": {
			vm:    simulatedVM{errOn: errors.New("no QEMU")},
			boots: 1,
			want:  "no QEMU",
		},
		"it aborts while Weft runs": {
			vm:    simulatedVM{mishaps: []mishap{{at: "weft", aborts: true}}},
			boots: 1,
			want:  "run weft: ended with its box",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				n := &Node{Name: "vm1", Logs: t.TempDir(), machine: &machine{}, cp: &ControlPlane{options: Options{Progress: &log}}}
				run := func(name string) func(context.Context) error {
					return func(ctx context.Context) error { return n.box.Run(ctx, box.Process{Name: name}) }
				}
				defer c.vm.powerOff()

				err := n.runSteps(t.Context(), n.firstBoot(&c.vm, run("setup")), run("weft"))

				if c.want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, c.want)
				}
				assert.Equal(t, c.boots, c.vm.boots, "the number of boots")
				assert.Equal(t, c.boots-1, strings.Count(log.String(), "booted once more"), "lines about a second boot in %q", &log)
			})
		})
	}
}
