// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// claimedVF is a driver that has prepared one VF for pod a.
type claimedVF struct{ recovering atomic.Bool }

const claimedInfo = `{"type":"pci","version":"1.1.0","pci":{"pci-address":"0000:03:10.0"}}`

func (c *claimedVF) DeviceInfo(podUID, deviceID string) (json.RawMessage, error) {
	if c.recovering.Load() {
		return nil, errors.New("recovering")
	}
	return map[string]json.RawMessage{"uid-a 0000:03:10.0": []byte(claimedInfo)}[podUID+" "+deviceID], nil
}

func TestOnlyAClaimedDeviceHasInfoWithoutAFile(t *testing.T) {
	bubble(t, func(r *rig) {
		claims := &claimedVF{}
		r.opts.Claims = claims
		r.pod("a")
		s := sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/other")
		s.Attachments[1].ResourceName, s.Attachments[1].DeviceID = "networkdriver.cilium.io/vfs", "0000:03:10.0"
		s.Attachments[2].ResourceName, s.Attachments[2].DeviceID = "example.com/vfs", "0000:04:10.0"
		r.put(finished(s))
		for _, recovering := range []bool{false, true} {
			claims.recovering.Store(recovering)
			r.Changed("uid-a")
			r.advance(time.Minute)
			if got := r.annotation("a"); strings.Count(got, "pci-address") != 1 || !strings.Contains(got, "0000:03:10.0") {
				t.Errorf("recovering=%t: want only the claimed VF's address in %s", recovering, got)
			}
		}
	})
}
