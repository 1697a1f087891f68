// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver_test

import "testing"

func TestAllowsVFIO(t *testing.T) {
	t.Parallel()
	r := start(t)
	if r.driver.Pool("fast").AllowVFIO {
		t.Error("VFIO is allowed without a configuration")
	}
	c := config(1, "", 1, "fast", "slow")
	c.Spec.Pools[0].AllowVFIO = true
	r.driver.Configure(c)
	waitFor(t, "allowVFIO", func() bool { return r.driver.Pool("fast").AllowVFIO }, func(allowed bool) bool { return allowed })
	for _, pool := range []string{"slow", "unknown"} {
		if r.driver.Pool(pool).AllowVFIO {
			t.Errorf("VFIO is allowed in pool %s", pool)
		}
	}
}
