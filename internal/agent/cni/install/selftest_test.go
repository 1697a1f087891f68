// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"context"
	"os"
	"testing"

	"github.com/weftnet/weft/internal/agent/cni/install"
)

func TestSelfTest(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	file := t.TempDir() + "/network-status"
	for status, want := range map[string]string{
		``:                                 "",
		`[{"name":"pods","default":true}]`: "",
		`[{"name":"pods","default":true},{"name":"ns/test"}]`: "ns/test",
	} {
		must(t, os.WriteFile(file, []byte(status), 0o600))
		if got, err := install.SelfTest(ctx, file); got != want || (err == nil) != (want != "") {
			t.Errorf("status %s: got %q, %v; want %q", status, got, err, want)
		}
	}
}
