// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"testing"
	"time"
)

func TestRequestHasTimeForAWholeNetwork(t *testing.T) {
	for timeout, want := range map[string]time.Duration{"4s": 5 * time.Minute, "90s": 5 * time.Minute, "10m": 30 * time.Minute, "soon": 5 * time.Minute} {
		conf := `{"cniVersion":"1.0.0","name":"m","type":"weft-cni","clusterNetwork":"pods","timeout":"` + timeout + `"}`
		if got := applyTimeout([]byte(conf)); got != want {
			t.Errorf("with the timeout %s a request has %v, want %v", timeout, got, want)
		}
	}
}
