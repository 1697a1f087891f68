// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"testing"
	"time"
)

// A pod stands for the guest. The limit is on the node's end of the veth, which a guest's packets pass too.
func TestVMBandwidthLimit(t *testing.T) {
	const megabytes, limit, burst = 50, 100, 10 // the last two in Mbit
	r := newRig(t)
	r.shell("ip link add br1 up type bridge")
	t.Cleanup(func() { r.shell("ip link del br1") })
	r.nad("limited", fmt.Sprintf(`{"cniVersion": "1.0.0", "plugins": [{"type": "bridge", "bridge": "br1"},
		{"type": "bandwidth", "ingressRate": %[1]d, "ingressBurst": %[2]d, "egressRate": %[1]d, "egressBurst": %[2]d}]}`,
		limit*1_000_000, burst*1_000_000))
	r.nad("open", `{"cniVersion": "1.0.0", "type": "bridge", "bridge": "br1"}`)

	r.create("guest", "limited", withNetAdmin)
	r.create("host", "open", withNetAdmin)
	r.running("guest", "host")
	const serve = "ip address add %s/24 dev net1; dd if=/dev/zero of=/tmp/file bs=1000000 seek=%d count=0; httpd -p 8081 -h /tmp"
	r.exec("guest", "sh", "-ec", fmt.Sprintf(serve, "192.0.2.1", megabytes))
	r.exec("host", "sh", "-ec", fmt.Sprintf(serve, "192.0.2.2", megabytes))

	for receiver, sender := range map[string]string{"guest": "192.0.2.2", "host": "192.0.2.1"} {
		start := time.Now()
		r.exec(receiver, "wget", "-qO/dev/null", "http://"+sender+":8081/file")
		rate := (8*megabytes - burst) / time.Since(start).Seconds() // a slow host can only lower it

		t.Logf("the %s received %.0f Mbit/s", receiver, rate)
		if rate > limit {
			t.Errorf("want at most %d Mbit/s", limit)
		}
	}
}
