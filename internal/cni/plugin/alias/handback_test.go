// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package alias

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
)

// watchedSocket returns a socket, and a function that reports whether any process or queue still has it.
func watchedSocket(t *testing.T) (fd int, isOpen func() bool) {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	require.NoError(t, err)
	t.Cleanup(func() { unix.Close(pair[1]) })

	return pair[0], func() bool {
		_, err := unix.Read(pair[1], make([]byte, 1))
		return errors.Is(err, unix.EAGAIN)
	}
}

func TestReceiverClosesASocketLastEvenIfThePluginKeepsItsEnd(t *testing.T) {
	receiver, err := NewReceiver()
	require.NoError(t, err)
	kept, err := unix.Dup(int(receiver.Inherited.Fd()))
	require.NoError(t, err)
	defer unix.Close(kept)
	socket, isOpen := watchedSocket(t)

	receiver.As(kept).send([]int{socket})

	assert.True(t, isOpen(), "the sender's close must not be the last")
	receiver.Close()
	eventually.True(t, "the socket to be closed", func() bool { return !isOpen() })
}

func TestNothingIsSentThroughAnotherDescriptor(t *testing.T) {
	receiver, err := NewReceiver()
	require.NoError(t, err)
	defer receiver.Close()
	stranger, err := NewReceiver()
	require.NoError(t, err)
	defer stranger.Close()
	null, err := os.Open(os.DevNull)
	require.NoError(t, err)
	defer null.Close()

	for name, handback := range map[string]Handback{
		"weft-cni offers none":                {},
		"the plugin has closed it":            receiver.As(1000),
		"SELinux has replaced it":             receiver.As(int(null.Fd())),
		"the plugin has another socket there": receiver.As(int(stranger.Inherited.Fd())),
	} {
		socket, isOpen := watchedSocket(t)

		handback.send([]int{socket})

		assert.False(t, isOpen(), name)
	}
}
