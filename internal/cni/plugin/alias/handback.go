// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package alias

import (
	"os"

	"golang.org/x/sys/unix"
)

// Handback names a socket that weft-cni has given to the plugin, and through which this program sends the packet
// sockets of its probes. The last close of a packet socket waits about 11 ms for an RCU grace period, and the plugin
// would wait as long for this program to exit.
type Handback struct {
	FD int `json:"fd"`
	// Inode identifies the socket. The plugin or a security module may have closed or replaced the descriptor.
	Inode uint64 `json:"inode"`
}

// Receiver is weft-cni's side of a Handback. It never reads: the packet sockets stay in its queue.
type Receiver struct {
	// Inherited is the end for the plugin.
	Inherited *os.File

	queue *os.File
	inode uint64
}

// NewReceiver opens a pair of sockets.
func NewReceiver() (*Receiver, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &Receiver{
		Inherited: os.NewFile(uintptr(pair[0]), "handback"),
		queue:     os.NewFile(uintptr(pair[1]), "handback queue"),
		inode:     inodeOf(pair[0]),
	}, nil
}

// As returns the Handback for a plugin that gets r.Inherited as the descriptor fd.
func (r *Receiver) As(fd int) Handback { return Handback{FD: fd, Inode: r.inode} }

// Close closes the packet sockets in the background, even if a plugin keeps its end of the pair.
func (r *Receiver) Close() {
	r.Inherited.Close()
	go r.queue.Close()
}

// send passes the sockets to weft-cni, and closes them. After a failure, closing them only takes longer.
func (h Handback) send(sockets []int) {
	if len(sockets) > 0 && h.Inode != 0 && inodeOf(h.FD) == h.Inode {
		_ = unix.Sendmsg(h.FD, []byte{0}, unix.UnixRights(sockets...), nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
	}
	for _, fd := range sockets {
		unix.Close(fd)
	}
}

// inodeOf returns the inode of a socket, or 0 if fd is none.
func inodeOf(fd int) uint64 {
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil || stat.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return 0
	}
	return stat.Ino
}
