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
			w := newScene(t)
			pod := w.replica("web-0")
			first := w.add(w.a, pod, r)

			for range 3 {
				w.rebootWithoutRecords()
				w.same(first, w.add(w.a, pod, r)) // before the agent has listed its leases
				w.leasesAfter(time.Minute, len(r.Ranges))
			}
		})
	}
}

func TestStickyAddressReturnsUnderAnotherInterfaceName(t *testing.T) {
	w := newScene(t)
	pod := w.replica("web-0")
	plugged := sticky(sparse)
	plugged.Interface = "net7"
	first := w.add(w.a, pod, plugged)

	w.rebootWithoutRecords()

	w.same(first, w.add(w.a, pod, sticky(sparse)))
}

func TestAddressThatAPodDoesNotTakeBackIsReleased(t *testing.T) {
	w := newScene(t)
	pod := w.barePod()
	w.add(w.a, pod, one)

	w.rebootWithoutRecords()
	w.leasesAfter(time.Hour, 1)

	w.add(w.a, pod, sparse) // the range was edited
	w.leasesAfter(time.Minute, 1)
}

func TestLeaseStaysWithoutProofOfAReboot(t *testing.T) {
	for name, c := range map[string]struct {
		firstBoot string
		between   func(scene)
	}{
		"the directory is lost":              {"first", func(w scene) { w.wipe(w.a) }},
		"only the journal's ID changes":      {"first", func(w scene) { w.a.journal = w.id() }},
		"0.10.0 ran earlier in this boot":    {"", func(w scene) { w.wipe(w.a); w.a.boot = "first" }},
		"the node was rolled back to 0.10.0": {"first", func(w scene) { w.wipe(w.a); w.a.boot = "" }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newScene(t)
			pod := w.barePod()
			w.a.boot = c.firstBoot
			w.add(w.a, pod, one)

			c.between(w)

			w.addWants(ErrFull, w.a, pod, one)
			w.add(w.a, pod, sparse)
			w.leasesAfter(time.Hour, 2)
		})
	}
}

func TestNamesakeInheritsNoAddress(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.replica("web-0"), one)

	w.rebootWithoutRecords()

	w.addWants(ErrFull, w.a, w.replica("web-0"), one)
}
