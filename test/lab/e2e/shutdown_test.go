// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/godbus/dbus/v5/prop"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
)

const (
	logindName    = "org.freedesktop.login1"
	logindPath    = "/org/freedesktop/login1"
	logindManager = logindName + ".Manager"
)

// logind stands in for systemd-logind on a node's real system bus. The real one would shut the host down.
type logind struct {
	bus   *dbus.Conn
	locks chan [2]*os.File // the ends of each pipe that Inhibit has made
}

// Inhibit returns a descriptor that delays the shutdown until the caller closes it.
func (l *logind) Inhibit(_, _, _, _ string) (dbus.UnixFD, *dbus.Error) {
	read, write, err := os.Pipe()
	if err != nil {
		return 0, dbus.MakeFailedError(err)
	}
	l.locks <- [2]*os.File{read, write}
	return dbus.UnixFD(write.Fd()), nil
}

// withGracefulShutdown restarts the node's kubelet with 5 seconds for ordinary pods, and 10 for critical ones.
func (r *rig) withGracefulShutdown() *logind {
	r.t.Helper()
	const socket = "/run/dbus/system_bus_socket"
	r.shell("mkdir -p /run/dbus && dbus-daemon --session --fork --address=unix:path=" + socket + " >/dev/null 2>&1")
	bus, err := dbus.Connect(fmt.Sprintf("unix:path=/proc/%d/root%s", r.node.PID(), socket))
	r.must(err)
	r.t.Cleanup(func() { bus.Close() })

	l := &logind{bus: bus, locks: make(chan [2]*os.File, 10)}
	r.must(bus.Export(l, logindPath, logindManager))
	_, err = prop.Export(bus, logindPath, prop.Map{logindManager: {"InhibitDelayMaxUSec": {Value: uint64(time.Minute.Microseconds())}}})
	r.must(err)
	_, err = bus.RequestName(logindName, dbus.NameFlagDoNotQueue)
	r.must(err)

	r.shell(`sed -i 's/^{/{"shutdownGracePeriod":"15s","shutdownGracePeriodCriticalPods":"10s",/' ` + lab.KubeletConfig)
	r.restartKubelet(r.node)
	r.wait("the kubelet to delay shutdowns", func() error {
		if len(l.locks) == 0 {
			return errors.New("it has not asked logind")
		}
		return nil
	})
	return l
}

// shutDown announces a shutdown, and returns when the kubelet lets the node power off.
func (l *logind) shutDown(t *testing.T) {
	t.Helper()
	lock := <-l.locks
	defer lock[0].Close()
	lock[1].Close()

	require.NoError(t, l.bus.Emit(logindPath, logindManager+".PrepareForShutdown", true))
	require.NoError(t, lock[0].SetReadDeadline(time.Now().Add(time.Minute)))
	_, err := io.ReadAll(lock[0])
	require.NoError(t, err, "the kubelet must end its delay")
}

// The kubelet stops the agent when the time of the ordinary pods is up, and so before the DEL of a pod that uses all of it.
func TestCleanupInAGracefulNodeShutdown(t *testing.T) {
	needs(t, muchTime)
	cluster := newRig(t)
	cluster.with("ipam")
	cluster.agentReady()
	cluster.nad("lan", fmt.Sprintf(leasedOnData, "10.61.0.0/24"))
	r := cluster.onOwnNode()
	logind := r.withGracefulShutdown()
	r.create("slow", "lan", func(p *corev1.Pod) {
		p.Spec.TerminationGracePeriodSeconds = new(int64(30))
		p.Spec.Containers[0].Command = []string{"sleep", "86400"} // process 1 ignores SIGTERM
	})
	r.running("slow")
	// The kubelet deletes the agent's log in the shutdown.
	logPath := strings.TrimSpace(r.shell("ls -t /var/log/pods/kube-system_weft-agent*/agent/*.log | head -n1"))
	logFile, err := os.Open(fmt.Sprintf("/proc/%d/root%s", r.node.PID(), logPath))
	require.NoError(t, err)
	defer logFile.Close()

	logind.shutDown(t)

	assert.Empty(t, r.kubectl("get", "addressleases", "--output=name"), "leases of the node that is off")
	log, err := io.ReadAll(logFile)
	require.NoError(t, err)
	_, afterStop, _ := strings.Cut(string(log), "stopping agent")
	assert.Contains(t, afterStop, "released an address", "the release must follow the agent's SIGTERM, or the scenario shows nothing")
	t.Log("stopping agent" + afterStop)
}
