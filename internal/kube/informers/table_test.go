// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"slices"
	"testing"
)

// Replace notifies without the lock, so it must not iterate over the map that other goroutines change.
func TestChangeDuringReplace(t *testing.T) {
	names := newTable(
		func(o any) (*string, error) { return new(o.(string)), nil },
		func(name *string) (Ref, string) { return Ref{Name: *name}, "1" },
		func(name string) string { return name },
	)
	var notified []string
	names.notify = append(names.notify, func(ref Ref) {
		notified = append(notified, ref.Name)
		clear(names.rows)
	})
	if err := names.Replace([]any{"a", "b"}, "1"); err != nil {
		t.Fatal(err)
	}
	if slices.Sort(notified); !slices.Equal(notified, []string{"a", "b"}) {
		t.Errorf("notified %v, want a and b", notified)
	}
}
