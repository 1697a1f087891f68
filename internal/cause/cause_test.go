// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cause

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"testing"
)

func TestMarksBecomeAnnotations(t *testing.T) {
	inner := Detail{Cause: AddressInUse, Address: "192.0.2.1"}.Mark(fs.ErrExist)
	err := errors.Join(errors.New("a"), Detail{Network: "ns/lan", Interface: "net1"}.Mark(fmt.Errorf("b: %w", inner)), RangeFull.Mark(errors.New("c")))
	if err.Error() != "a\nb: file already exists\nc" || !errors.Is(err, fs.ErrExist) {
		t.Errorf("marks changed the error to %q", err)
	}
	want := map[string]string{
		"weftnet.github.io/cause": "AddressInUse", "weftnet.github.io/network": "ns/lan", "weftnet.github.io/interface": "net1", "weftnet.github.io/address": "192.0.2.1",
	}
	if got := Of(err).Annotations(); !maps.Equal(got, want) || FromAnnotations(got) != Of(err) {
		t.Errorf("got the annotations %v, want %v", got, want)
	}
	if got := Of(fs.ErrExist).Annotations(); len(got) > 0 {
		t.Errorf("an error without a mark has the annotations %v", got)
	}
}
