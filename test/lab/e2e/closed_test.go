// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"net"
	"os"
)

// datagram is a UDP packet from one network namespace to an address of another. It needs no reply.
type datagram struct {
	from, to netns
	address  string
}

// send returns os.ErrDeadlineExceeded if the packet does not arrive.
func (d datagram) send() error {
	address := &net.UDPAddr{IP: net.ParseIP(d.address), Port: 9}
	receiver, err := d.to.listen(address)
	if err != nil {
		return err
	}
	defer receiver.Close()
	sender, err := d.from.listen(&net.UDPAddr{})
	if err != nil {
		return err
	}
	defer sender.Close()
	_, err = sendDatagram(sender, address, receiver)
	return err
}

// closedUntil requires that a packet is lost, and that it arrives after open. The second shows that nothing else
// drops it.
func (r *rig) closedUntil(d datagram, condition string, open func()) {
	r.t.Helper()
	for range 2 { // the first may only wait for ARP
		if err := d.send(); !errors.Is(err, os.ErrDeadlineExceeded) {
			r.t.Errorf("before %s, a packet to %s has the result %v, want it lost", condition, d.address, err)
		}
	}
	open()
	r.wait("a packet to "+d.address+" once "+condition, d.send)
	r.step("%s is closed until %s", d.address, condition)
}
