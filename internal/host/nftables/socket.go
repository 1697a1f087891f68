// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// socket is a netfilter socket. It never blocks, because the kernel answers during each write.
type socket int

// open returns a socket in the tables' namespace. A socket stays in the namespace in which it was created, so
// its requests need not enter that again.
func (t Tables) open() (s socket, err error) {
	err = t.enter(func() error {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
		s = socket(fd)
		return err
	})
	return s, err
}

func (s socket) close() { _ = unix.Close(int(s)) } // nothing is buffered

func (s socket) send(messages []byte) error {
	return unix.Sendto(int(s), messages, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
}

// commit applies the messages as one transaction.
func (t Tables) commit(messages []byte) error {
	s, err := t.open()
	if err != nil {
		return err
	}
	defer s.close()
	return s.commit(messages)
}

// commit is Tables.commit. The kernel handles the transaction during the write, and answers only with errors,
// because no request asks for an acknowledgement. So EAGAIN from the read means success.
func (s socket) commit(messages []byte) error {
	header := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	batch := slices.Concat(netlinkMessage(unix.NFNL_MSG_BATCH_BEGIN, 0, header), messages, netlinkMessage(unix.NFNL_MSG_BATCH_END, 0, header))
	// A transaction is one write, which must fit the buffer. In a user namespace, net.core.wmem_max limits that.
	if unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, len(batch)) != nil {
		_ = unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_SNDBUF, len(batch)) // send reports a buffer that is too small
	}
	if err := s.send(batch); err != nil {
		return err
	}
	answer := make([]byte, unix.NLMSG_HDRLEN+4) // the rest repeats the request
	_, err := unix.Read(int(s), answer)
	if errors.Is(err, unix.ENOBUFS) { // there were more errors than the socket holds
		_, err = unix.Read(int(s), answer)
	} else if errors.Is(err, unix.EAGAIN) {
		return nil
	}
	if err != nil {
		return err
	}
	return errnoOf(answer[unix.NLMSG_HDRLEN:])
}

func errnoOf(body []byte) error { return syscall.Errno(-int32(binary.NativeEndian.Uint32(body))) }

// object is a table, or an object in one.
type object struct {
	family uint8
	attrs  map[int][]byte
}

func (o object) text(attr int) string { return unix.ByteSliceToString(o.attrs[attr]) }

func (o object) table() string { return o.text(unix.NFTA_TABLE_NAME) }

func parseAttrs(b []byte) map[int][]byte {
	parsed, _ := nl.ParseRouteAttr(b) // the kernel's attributes are well-formed
	all := map[int][]byte{}
	for _, a := range parsed {
		all[int(a.Attr.Type&^unix.NLA_F_NESTED)] = a.Value
	}
	return all
}

// list returns the objects of one kind. It repeats a dump that a concurrent change interrupts.
func (s socket) list(kind int, family uint8) (all []object, err error) {
	const maxDumps = 20
	for range maxDumps {
		all, err = s.get(kind, unix.NLM_F_DUMP, family)
		if !errors.Is(err, nl.ErrDumpInterrupted) {
			return all, err
		}
	}
	return nil, fmt.Errorf("interrupted %d times: %w", maxDumps, err)
}

func (s socket) generation() (uint32, error) {
	answer, err := s.get(unix.NFT_MSG_GETGEN, unix.NLM_F_ACK, unix.NFPROTO_UNSPEC)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint32(answer[0].attrs[unix.NFTA_GEN_ID]), nil
}

// get reads answers up to the end of a dump, or up to the acknowledgement.
func (s socket) get(kind, flags int, family uint8) (all []object, interrupted error) {
	const headerSize = 4 // struct nfgenmsg
	if err := s.send(netlinkMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags, []byte{family, unix.NFNETLINK_V0, 0, 0})); err != nil {
		return nil, err
	}

	buffer := make([]byte, 16<<10) // the kernel fills at most 8 KiB, or the size of the last read
	for {
		size, err := unix.Read(int(s), buffer)
		if err != nil {
			return nil, err
		}
		// The objects point into these bytes, and the next read overwrites the buffer.
		messages, err := syscall.ParseNetlinkMessage(slices.Clone(buffer[:size]))
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			// An interrupted dump is still read to its end, or its rest would be taken for the next request's answer.
			if m.Header.Flags&unix.NLM_F_DUMP_INTR != 0 {
				interrupted = nl.ErrDumpInterrupted
			}
			if m.Header.Type != unix.NLMSG_DONE && m.Header.Type != unix.NLMSG_ERROR {
				all = append(all, object{m.Data[0], parseAttrs(m.Data[headerSize:])})
			} else if binary.NativeEndian.Uint32(m.Data) != 0 {
				return nil, errnoOf(m.Data)
			} else {
				return all, interrupted
			}
		}
	}
}
