// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package state

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/cilium/statedb"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/device"
)

// Store holds the tables. It is safe for concurrent use.
type Store struct {
	tables
	log *slog.Logger

	// write serializes updates and guards found and waiting.
	write sync.Mutex
	// found is each manager's last inventory, before merging.
	found   map[device.ManagerType]map[string]device.Device
	waiting map[string]func(statedb.WriteTxn) // initializers that are not done

	initialized chan struct{}

	notify  sync.Mutex
	changed chan struct{}
}

// restore is the initializer of the allocations.
const restore = "restore"

func initializer(t device.ManagerType) string { return "device-manager-" + string(t) }

// New returns empty tables. They are initialized once every manager has reported and Restored has been
// called.
func New(log *slog.Logger, managers ...device.ManagerType) (*Store, error) {
	t, err := newTables()
	if err != nil {
		return nil, err
	}
	s := &Store{
		tables:      t,
		log:         log,
		found:       map[device.ManagerType]map[string]device.Device{},
		waiting:     map[string]func(statedb.WriteTxn){},
		initialized: make(chan struct{}),
		changed:     make(chan struct{}),
	}
	txn := s.db.WriteTxn(s.devices, s.allocations)
	s.waiting[restore] = s.allocations.RegisterInitializer(txn, restore)
	for _, m := range managers {
		if name := initializer(m); s.waiting[name] == nil {
			s.waiting[name] = s.devices.RegisterInitializer(txn, name)
		}
	}
	txn.Commit()
	return s, nil
}

// OnDevices returns the function that replaces the inventory of manager t.
func (s *Store) OnDevices(t device.ManagerType) func([]device.Device) {
	return func(devices []device.Device) {
		found := make(map[string]device.Device, len(devices))
		for _, d := range devices {
			if d == nil || d.Manager() != t {
				s.log.Error("device manager reported a device of another type; ignoring it", "manager", t)
				continue
			}
			if _, twice := found[d.Name()]; twice {
				s.log.Error("device manager reported a device twice; using the first", "manager", t, "device", d.Name())
				continue
			}
			found[d.Name()] = d
		}
		s.update(func(txn statedb.WriteTxn) bool {
			before := s.found[t]
			s.found[t] = found
			changed := false
			for name := range before {
				if _, still := found[name]; !still {
					changed = s.refresh(txn, name) || changed
				}
			}
			for name := range found {
				changed = s.refresh(txn, name) || changed
			}
			return s.done(txn, initializer(t)) || changed
		})
	}
}

// Restored marks the recovery of allocations as complete.
func (s *Store) Restored() {
	s.update(func(txn statedb.WriteTxn) bool { return s.done(txn, restore) })
}

// Put inserts an allocation, or replaces the one with its key.
func (s *Store) Put(a device.Allocation) {
	s.update(func(txn statedb.WriteTxn) bool {
		old, _, had := s.allocations.Get(txn, s.byKey.Query(a.Key()))
		if had && reflect.DeepEqual(old, a) {
			return false
		}
		must(s.allocations.Insert(txn, a))
		s.refresh(txn, a.DeviceName)
		return true
	})
}

// Remove deletes an allocation if it exists.
func (s *Store) Remove(key device.Key) {
	s.update(func(txn statedb.WriteTxn) bool {
		old, _, had := s.allocations.Get(txn, s.byKey.Query(key))
		if !had {
			return false
		}
		must(s.allocations.Delete(txn, old))
		s.refresh(txn, key.Name)
		return true
	})
}

// refresh recomputes one inventory row and reports whether it changed.
func (s *Store) refresh(txn statedb.WriteTxn, name string) bool {
	old, _, had := s.devices.Get(txn, s.byName.Query(name))
	row, has := s.row(txn, name)
	switch {
	case has && had && reflect.DeepEqual(old, row), !has && !had:
		return false
	case has:
		must(s.devices.Insert(txn, row))
	default:
		must(s.devices.Delete(txn, old))
	}
	return true
}

// row merges a discovered device with its prepared snapshots. If two managers report the name, the
// alphabetically first wins.
func (s *Store) row(txn statedb.ReadTxn, name string) (Row, bool) {
	for _, t := range slices.Sorted(maps.Keys(s.found)) {
		dev, ok := s.found[t][name]
		if !ok {
			continue
		}
		for a := range s.allocations.List(txn, s.byDevice.Query(name)) {
			if a.Manager == t && a.PreparedDevice != nil {
				dev = dev.Merge(a.PreparedDevice)
			}
		}
		return Row{Name: name, Manager: t, Dev: dev}, true
	}
	return Row{}, false
}

// done completes an initializer and reports whether it was pending.
func (s *Store) done(txn statedb.WriteTxn, name string) bool {
	mark, ok := s.waiting[name]
	if !ok {
		return false
	}
	mark(txn)
	delete(s.waiting, name)
	return true
}

// update runs change in a transaction, and commits and notifies only if it returns true.
func (s *Store) update(change func(statedb.WriteTxn) bool) {
	s.write.Lock()
	defer s.write.Unlock()
	txn := s.db.WriteTxn(s.devices, s.allocations)
	defer txn.Abort() // also covers a panic; a no-op after Commit
	complete := len(s.waiting) == 0
	if changed := change(txn); !changed {
		return
	}
	txn.Commit()
	if !complete && len(s.waiting) == 0 {
		close(s.initialized)
	}
	s.notify.Lock()
	defer s.notify.Unlock()
	close(s.changed)
	s.changed = make(chan struct{})
}

// must panics on a write error, which occurs only if the transaction did not lock the table.
func must[T any](_ T, _ bool, err error) {
	if err != nil {
		panic(fmt.Sprintf("internal error: a StateDB transaction wrote to a table that it had not locked: %v", err))
	}
}

// Changed returns a channel that is closed at the next change. Call it before reading to avoid missing
// one.
func (s *Store) Changed() <-chan struct{} {
	s.notify.Lock()
	defer s.notify.Unlock()
	return s.changed
}

// Initialized returns a channel that is closed once both tables are initialized.
func (s *Store) Initialized() <-chan struct{} { return s.initialized }

// Pending returns the sorted names of unfinished initializers.
func (s *Store) Pending() []string {
	s.write.Lock()
	defer s.write.Unlock()
	return slices.Sorted(maps.Keys(s.waiting))
}

// Device looks up a device in the inventory.
func (s *Store) Device(name string) (device.Device, bool) {
	row, _, ok := s.devices.Get(s.db.ReadTxn(), s.byName.Query(name))
	return row.Dev, ok
}

// Allocation looks up an allocation.
func (s *Store) Allocation(key device.Key) (device.Allocation, bool) {
	a, _, ok := s.allocations.Get(s.db.ReadTxn(), s.byKey.Query(key))
	return a, ok
}

// Devices returns the inventory, sorted by name.
func (s *Store) Devices() []Row { return statedb.Collect(s.devices.All(s.db.ReadTxn())) }

// Allocations returns all allocations.
func (s *Store) Allocations() []device.Allocation {
	return statedb.Collect(s.allocations.All(s.db.ReadTxn()))
}

// Snapshot returns a consistent view of both tables.
func (s *Store) Snapshot() ([]Row, []device.Allocation) {
	txn := s.db.ReadTxn()
	return statedb.Collect(s.devices.All(txn)), statedb.Collect(s.allocations.All(txn))
}

// OfClaim returns a claim's allocations.
func (s *Store) OfClaim(uid types.UID) []device.Allocation {
	return statedb.Collect(s.allocations.List(s.db.ReadTxn(), s.byClaim.Query(uid)))
}

// OfPod returns a pod's allocations.
func (s *Store) OfPod(uid types.UID) []device.Allocation {
	return statedb.Collect(s.allocations.List(s.db.ReadTxn(), s.byPod.Query(uid)))
}

// OfDevice returns a device's allocations. A shared device has several.
func (s *Store) OfDevice(name string) []device.Allocation {
	return statedb.Collect(s.allocations.List(s.db.ReadTxn(), s.byDevice.Query(name)))
}

// Dump writes a JSON object that maps each table name to its rows.
func (s *Store) Dump(w io.Writer) error {
	if err := s.db.ReadTxn().WriteJSON(w, DevicesTable, AllocationsTable); err != nil {
		return fmt.Errorf("write tables: %w", err)
	}
	return nil
}
