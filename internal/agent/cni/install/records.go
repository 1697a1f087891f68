// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

// Attached is a sandbox that still has an attachment record.
type Attached struct {
	Key     journal.Key
	Sandbox plan.Sandbox // zero if Err is set
	Err     error        // why the record cannot be read

	record *record.Sandbox
	begun  time.Time // time of the first intent, which identifies the sandbox to weft-cni apply
}

// String returns the pod's name, if known, and the record's key.
func (a Attached) String() string {
	pod := a.Sandbox.Pod()
	switch {
	case a.Err != nil:
		return fmt.Sprintf("%s (%v)", a.Key, a.Err)
	case pod.Name == "":
		return string(a.Key)
	}
	return fmt.Sprintf("%s/%s (%s)", pod.Namespace, pod.Name, a.Key)
}

// InUseError reports the pods and claims that prevent Weft's removal.
type InUseError struct {
	Records []Attached
	Devices []journal.Key // prepared claims
}

// maxListed limits how many sandboxes an error lists.
const maxListed = 20

func (e *InUseError) Error() string {
	var b strings.Builder
	if n := len(e.Records); n > 0 {
		fmt.Fprintf(&b, "%d %s still attached by Weft:", n, plural(n, "sandbox is", "sandboxes are"))
		for _, l := range e.Records[:min(n, maxListed)] {
			b.WriteString("\n  " + l.String())
		}
		if n > maxListed {
			fmt.Fprintf(&b, "\n  and %d more", n-maxListed)
		}
		b.WriteString("\ndelete these pods first, or use --force, which removes all their interfaces, including the primary one")
	}
	if n := len(e.Devices); n > 0 {
		if b.Len() > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%d device %s still prepared (%s): delete the pods that use them", n, plural(n, "claim is", "claims are"), e.Devices[0])
	}
	return b.String()
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// attached lists the attachment records. It removes empty, unlocked records, which a killed plugin
// leaves behind.
func (o Options) attached() ([]Attached, error) {
	dir := filepath.Join(o.StateDir, statedir.Attachments)
	keys, err := journal.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("stateDir: %w", err)
	}
	if len(keys) == 0 {
		return nil, nil
	}

	store, err := journal.Open(dir, record.Kind)
	if err != nil {
		return nil, fmt.Errorf("stateDir: %w", err)
	}
	defer store.Close()

	boot := journal.BootID()
	var all []Attached
	for _, key := range keys {
		l := Attached{Key: key}
		st, err := store.Read(key)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			l.Err = err
		case len(st.Intents) == 0:
			if st.Empty {
				if gone := removeIfEmpty(store, key); gone {
					continue
				}
			}
			l.Err = errors.New("a CNI call for this sandbox is in progress")
		default:
			s, err := record.Decode(st, boot)
			if err != nil {
				l.Err = err
			} else {
				l.Sandbox = s.Body.Sandbox
				l.record = s
				l.begun = st.Intents[0].Time
			}
		}
		all = append(all, l)
	}
	return all, nil
}

// removeIfEmpty removes a record that is empty and unlocked, and reports whether it is gone.
func removeIfEmpty(store *journal.Store, key journal.Key) bool {
	rec, err := store.TryAcquire(key)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	empty := len(rec.State().Intents) == 0
	err = rec.Close()
	return err == nil && empty
}

// devices lists the claims whose devices are prepared.
func (o Options) devices() ([]journal.Key, error) {
	keys, err := journal.List(filepath.Join(o.StateDir, statedir.Devices))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("stateDir: %w", err)
	}
	return keys, nil
}
