// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"fmt"
	"strings"
	"testing"
)

func TestOversizedPodIsNoEndpointAndItsServiceSaysSo(t *testing.T) {
	var labels strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&labels, ", label-%d: x", i)
	}
	r := newRig(t, false, nad(subnet, ""), pod("a", "10.1.0.1", ""))
	r.lead()
	r.awaitEndpoints("a=10.1.0.1")

	r.server.Apply(edit(pod("a", "10.1.0.1", ""), "app: db", "app: db"+labels.String()))

	r.awaitEndpoints("")
	r.awaitWarning("no Service publishes pod a: the pod's labels, named ports and addresses take more than 64 KiB")
}
