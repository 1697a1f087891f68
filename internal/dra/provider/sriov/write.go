// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/wake"
)

// driverTimeout limits waits for a NIC driver: a VF reset, a bind, or a new link.
const driverTimeout = 10 * time.Second

func (m *Manager) setVF(ctx context.Context, f pci.Function, change kernel.VFChange) error {
	err := retryDuringReset(ctx, func() error { return m.conf.Kernel.SetVF(f.PF, f.VFID, change) })
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return fmt.Errorf("PF %s does not support this setting, or not in switchdev mode; remove the parameter or put the PF in legacy mode: %w", f.PF, err)
	}
	return err
}

func (m *Manager) readVF(ctx context.Context, f pci.Function) (vf kernel.VF, err error) {
	err = retryDuringReset(ctx, func() error {
		vf, err = m.conf.Kernel.VF(f.PF, f.VFID)
		return err
	})
	return vf, err
}

// retryDuringReset repeats a call for an existing VF while it is resetting. The kubelet's own retry
// would take a minute or more. Linux omits a VF from its PF's list while the PF's driver cannot
// report it, as ice does during a reset.
func retryDuringReset(ctx context.Context, call func() error) error {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	for {
		err := call()
		resetting := errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EBUSY) || errors.Is(err, fs.ErrNotExist)
		if !resetting || !wake.Pause(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// rebind changes a VF's driver and returns its new state. The kernel call cannot be
// cancelled, so it may outlive rebind; further attempts fail until it has returned.
func (m *Manager) rebind(ctx context.Context, addr pci.Addr, driver string) (pci.Function, error) {
	if _, running := m.binding.LoadOrStore(addr, true); !running {
		done := make(chan error, 1)
		go func() {
			err := m.conf.Kernel.Rebind(addr, driver)
			m.binding.Delete(addr)
			done <- err
		}()
		select {
		case err := <-done:
			if err != nil {
				return pci.Function{}, err
			}
			return m.function(addr)
		case <-time.After(driverTimeout):
		case <-ctx.Done():
		}
	}
	if isVFIO(driver) {
		return pci.Function{}, fmt.Errorf("timed out binding VF %s to %s; its network driver is slow to release it, see the kernel log", addr, driver)
	}
	return pci.Function{}, fmt.Errorf("timed out binding VF %s to %s; stop any process that has its /dev/vfio node open", addr, driver)
}
