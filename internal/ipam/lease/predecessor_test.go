// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

func (sc scene) rebootWithoutRecords() {
	sc.powerOff(sc.a)
	sc.wipe(sc.a)
	sc.powerOn(sc.a)
}

func TestPodGetsItsAddressesBackAfterARebootWithoutRecords(t *testing.T) {
	for name, r := range map[string]ipam.Request{
		"picked": sparse, "dual-stack": dual, "sticky": sticky(sparse), "requested": asking(pair, onlyAddr), "full range": one,
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			pod := sc.replica("web-0")
			first := sc.add(sc.a, pod, r)

			for range 3 {
				sc.rebootWithoutRecords()
				sc.wantSameAddresses(first, sc.add(sc.a, pod, r)) // before the agent has listed its leases
				sc.wantLeasesAfter(time.Minute, len(r.Ranges))
			}
		})
	}
}

func TestStickyAddressReturnsUnderAnotherInterfaceName(t *testing.T) {
	sc := newScene(t)
	pod := sc.replica("web-0")
	plugged := sticky(sparse)
	plugged.Interface = "net7"
	first := sc.add(sc.a, pod, plugged)

	sc.rebootWithoutRecords()

	sc.wantSameAddresses(first, sc.add(sc.a, pod, sticky(sparse)))
}

func TestAddressThatAPodDoesNotTakeBackIsReleased(t *testing.T) {
	sc := newScene(t)
	pod := sc.barePod()
	sc.add(sc.a, pod, one)

	sc.rebootWithoutRecords()
	sc.wantLeasesAfter(time.Hour, 1)

	sc.add(sc.a, pod, sparse) // the range was edited
	sc.wantLeasesAfter(time.Minute, 1)
}

func TestLeaseStaysWithoutProofOfAReboot(t *testing.T) {
	for name, c := range map[string]struct {
		firstBoot string
		between   func(scene)
	}{
		"the directory is lost":              {"first", func(sc scene) { sc.wipe(sc.a) }},
		"only the journal's ID changes":      {"first", func(sc scene) { sc.a.journal = sc.id() }},
		"0.10.0 ran earlier in this boot":    {"", func(sc scene) { sc.wipe(sc.a); sc.a.boot = "first" }},
		"the node was rolled back to 0.10.0": {"first", func(sc scene) { sc.wipe(sc.a); sc.a.boot = "" }},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			pod := sc.barePod()
			sc.a.boot = c.firstBoot
			sc.add(sc.a, pod, one)

			c.between(sc)

			sc.wantAddError(ErrFull, sc.a, pod, one)
			sc.add(sc.a, pod, sparse)
			sc.wantLeasesAfter(time.Hour, 2)
		})
	}
}

func TestNamesakeInheritsNoAddress(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.replica("web-0"), one)

	sc.rebootWithoutRecords()

	sc.wantAddError(ErrFull, sc.a, sc.replica("web-0"), one)
}
