// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/wake"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// failovers each disturb one of two API servers or operator replicas.
func failovers() []chaosOperation {
	return []chaosOperation{
		{1, (*chaos).restartOneServer},
		{1, (*chaos).lagOneServer},
		{1, (*chaos).killOneReplica},
		{1, (*chaos).pauseOneReplica},
	}
}

func (c *chaos) restartOneServer() {
	server := pick(c, c.servers...)
	c.beginChange()

	c.note("kill %s until the end of the step", server.Name)
	c.must(server.Kill(c.t.Context()))
	c.audit()

	c.startServers(server)
}

// startServers undoes Kill. The test's own connection then leads to the first server again.
func (c *chaos) startServers(servers ...*lab.Server) {
	for _, server := range servers {
		c.meanwhile(server.Name, func() error { return server.Start(c.t.Context()) })
	}
	c.disconnect(c.servers[1])
}

// disconnect makes the clients of a server connect again.
func (c *chaos) disconnect(server *lab.Server) {
	server.SetInRotation(false)
	server.SetInRotation(true)
	c.must(c.cp.Ready(c.t.Context()))
}

// lagOneServer cuts off the server that the test itself does not use. Half of the nodes' and pods' connections lead there.
func (c *chaos) lagOneServer() {
	server := c.servers[1]
	lag := pick(c, 10*time.Second, 30*time.Second)
	r := c.at(pick(c, c.cp.Nodes()...))
	r.agentReady()
	c.disconnect(c.servers[0]) // each failover has moved clients there

	c.note("cut %s off from etcd for %v, and kill the agent on %s", server.Name, lag, r.node.Name)
	server.SetEtcdReachable(false)
	defer server.SetEtcdReachable(true)
	c.change()
	r.signalAgent(syscall.SIGKILL)

	c.meanwhile("the end of the lag", func() error {
		wake.Pause(c.t.Context(), lag)
		server.SetEtcdReachable(true)
		return server.Ready(c.t.Context())
	})
	r.agentReady()
}

func (c *chaos) pickReplica() (pod *corev1.Pod, role string) {
	leader, standby := c.replicas()
	if pick(c, true, true, false) {
		return leader, "leader"
	}
	return standby, "standby"
}

func (c *chaos) killOneReplica() {
	pod, role := c.pickReplica()

	c.note("kill the operator's %s", role)
	c.signalReplica(pod, syscall.SIGKILL)
	c.change()
}

// pauseOneReplica resumes the replica after an audit. A leader then acts on old data, until it finds its lease lost.
func (c *chaos) pauseOneReplica() {
	pod, role := c.pickReplica()

	c.note("pause the operator's %s", role)
	pid := c.signalReplica(pod, syscall.SIGSTOP)
	c.change()
	c.audit()

	if programPID(pod, operatorName) == pid { // its liveness probe may have ended it
		c.must(syscall.Kill(pid, syscall.SIGCONT))
	}
}

func (c *chaos) restartOperator() {
	c.note("restart both operator replicas")
	c.must(c.kube.CoreV1().Pods(agentNamespace).DeleteCollection(c.t.Context(), metav1.DeleteOptions{}, operatorPods))
	c.change()
}

// restartAPIServers causes an outage. A long one lasts until the operator's leader has lost its lease and exited.
func (c *chaos) restartAPIServers() {
	long := pick(c, false, true)
	var leaderProcess string
	if long {
		leader, _ := c.replicas()
		leaderProcess = fmt.Sprint("/proc/", programPID(leader, operatorName))
	}
	c.beginChange()

	c.note("kill and restart both API servers (long outage: %t)", long)
	for _, server := range c.servers {
		c.must(server.Kill(c.t.Context()))
	}
	n := pick(c, c.cp.Nodes()...)
	if pick(c, false, true) {
		c.replaceLink(n)
	}
	c.await("the leader to exit", func([]audit.Sandbox) error {
		if long && exists(leaderProcess) {
			return errors.New(leaderProcess + " exists")
		}
		return nil
	})

	c.startServers(c.servers...)
	c.awaitPorts(n)
}
