// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// unlogged reruns the test in a child process if go test is logging file access, because fullDisk
// would break that log.
func unlogged(t *testing.T) (here bool) {
	t.Helper()
	if f := flag.Lookup("test.testlogfile"); f == nil || f.Value.String() == "" {
		return true
	}
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$").CombinedOutput()
	if err != nil {
		t.Errorf("the helper process failed: %v:\n%s", err, out)
	}
	return false
}

// fullDisk makes all file writes fail until it is undone.
func fullDisk(t *testing.T) (done func()) {
	t.Helper()
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &was); err != nil {
		t.Fatal(err)
	}
	signal.Ignore(syscall.SIGXFSZ)
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1, Max: was.Max}); err != nil {
		t.Fatal(err)
	}
	done = func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &was); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(done)
	return done
}

// twoVFs is a claim of VFs 0 and 1 of the machine, in VLANs.
func twoVFs(name, pod string) *resourceapi.ResourceClaim {
	c := newClaim(name, pod, map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
	for i := range c.Status.Allocation.Devices.Results {
		c.Status.Allocation.Devices.Results[i].Device = deviceName(i)
	}
	return c
}

// Deleting a pod is how a full disk gets space back, so it must work.
func TestUnprepareOnAFullDisk(t *testing.T) {
	if !unlogged(t) {
		return
	}

	for name, stopReported := range map[string]bool{"sandbox stop reported": true, "not reported": false} {
		t.Run(name, func(t *testing.T) {
			tn := newTestNode(t, newHost(t))
			before := tn.kernel.Snapshot()
			c := twoVFs("c1", "p1")
			tn.api.add(c)
			tn.mustPrepare(t, c)
			tn.kernel.AddNamespace("/run/netns/s1")
			if given, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: "uid-p1", ID: "s1", Namespace: "/run/netns/s1"}); err != nil || len(given) != 2 {
				t.Fatal(given, err)
			}

			done := fullDisk(t)
			if stopReported {
				if err := tn.handover.Detach(t.Context(), "s1"); err != nil {
					t.Error(err)
				}
			}
			if err := tn.unprepare(t, c); err != nil {
				t.Error(err)
			}
			done()
			tn.kernel.DestroyNamespace("/run/netns/s1")

			if d := cmp.Diff(before, tn.kernel.Snapshot()); d != "" {
				t.Errorf("the host (-before +after):\n%s", d)
			}
			if keys, err := tn.records.Keys(); err != nil || len(keys) > 0 || len(tn.rows.Allocations()) > 0 {
				t.Errorf("records %v, %v, rows %v", keys, err, tn.rows.Allocations())
			}
		})
	}
}

// The kubelet repeats Unprepare, and also calls it for a claim whose Prepare has failed.
func TestUnprepareOnARealFullDisk(t *testing.T) {
	for lack, size := range map[string]int{"no blocks": 4096, "no inodes": 0} {
		for state, prepared := range map[string]bool{"with a record": true, "without a record": false} {
			t.Run(lack+", "+state, func(t *testing.T) {
				kerneltest.Need(t)
				dir := t.TempDir()
				options := "mode=700,size=1m,nr_inodes=1000"
				require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, options))
				t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
				tn := &testNode{rig: &rig{dir: dir, boot: "boot-1", api: newCluster()}, kernel: newHost(t)}
				tn.start(t)
				before := tn.kernel.Snapshot()
				c := twoVFs("c1", "p1")
				tn.api.add(c)
				if prepared {
					tn.mustPrepare(t, c)
				}

				var err error
				for i := 0; err == nil; i++ {
					err = os.WriteFile(filepath.Join(dir, fmt.Sprint("filler", i)), make([]byte, size), 0o600)
				}
				require.ErrorIs(t, err, syscall.ENOSPC)

				require.NoError(t, tn.unprepare(t, c))
				assert.Empty(t, cmp.Diff(before, tn.kernel.Snapshot()), "the host")
				keys, err := tn.records.Keys()
				require.NoError(t, err)
				assert.Empty(t, keys)
				assert.Empty(t, tn.rows.Allocations())
			})
		}
	}
}

// If a partial release cannot be recorded, all of the claim's devices stay reserved.
func TestHalfFreedOnAFullDisk(t *testing.T) {
	if !unlogged(t) {
		return
	}
	tn := newTestNode(t, newHost(t))
	c := twoVFs("c1", "p1")
	next := twoVFs("c2", "p2")
	next.Status.Allocation.Devices.Results = next.Status.Allocation.Devices.Results[1:]
	tn.api.add(c, next)
	tn.mustPrepare(t, c)
	tn.kernel.Fail("SetVF 0", errors.New("injected fault")) // the second one that is freed
	done := fullDisk(t)
	err := tn.unprepare(t, c)
	done()
	if err == nil {
		t.Fatal("Unprepare succeeded despite the fault")
	}
	if _, busy := errors.AsType[*BusyError](tn.prepare(t, next)[next.UID].Err); !busy {
		t.Error("another claim got a device that will be freed again")
	}
	tn.kernel.Fail("SetVF 0", nil)
	if err := tn.unprepare(t, c); err != nil {
		t.Fatal(err)
	}
	tn.mustPrepare(t, next)
}

func TestRetriesAfterAFullDisk(t *testing.T) {
	if !unlogged(t) {
		return
	}

	bubble(t, "an unrecorded rollback is finished", func(t *testing.T) {
		t.Helper()
		r := newRig(t)
		c := basicClaim()
		r.api.add(c)
		r.hw.fault["free "+vfName(0)] = errInjected
		var makeRoom func()
		r.hw.step = func(step string) {
			if step == "after setup" {
				makeRoom = fullDisk(t)
			}
		}
		err := r.prepare(t, c)[c.UID].Err
		makeRoom()
		require.Error(t, err)

		clear(r.hw.fault)
		r.runFor(t, lastPause)

		r.clean(t)
	})

	bubble(t, "an unrecorded release ends with the next Prepare", func(t *testing.T) {
		t.Helper()
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		r.hw.fault["return uid-c1"] = errInjected
		makeRoom := fullDisk(t)
		err := r.unprepare(t, c)
		makeRoom()
		require.Error(t, err)

		clear(r.hw.fault)
		r.mustPrepare(t, c)
		r.runFor(t, lastPause)

		assert.Len(t, r.rows.OfPod("uid-p1"), 1)
		assert.NoError(t, r.Ready("uid-p1"))
	})

	t.Run("a corrupt record is salvaged by the next Unprepare", func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		r.writeRecord(t, r.readRecord(t)+corruptLine)
		makeRoom := fullDisk(t)
		_ = r.unprepare(t, c)
		makeRoom()

		require.NoError(t, r.unprepare(t, c))

		r.clean(t)
	})
}
