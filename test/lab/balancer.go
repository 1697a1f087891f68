// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"syscall"

	"k8s.io/client-go/rest"
)

// A Balancer spreads the connections of nodes and pods over two API servers that share etcd. It does not check their
// health. The test and the controllers use the first server whenever it is in rotation.
type Balancer struct {
	Servers []*Server

	cp        *ControlPlane
	listeners []net.Listener
	turn      atomic.Int64
}

// A Server is one of a Balancer's API servers.
type Server struct {
	Name string // of its process and log file

	cp      *ControlPlane
	ip      string // it listens there, and so does its relay to etcd
	clients relay
	etcd    relay
}

// StartBalancer replaces the API server with two that have these further flags, until Stop.
func (cp *ControlPlane) StartBalancer(ctx context.Context, flags ...string) (*Balancer, error) {
	b := &Balancer{
		cp: cp,
		Servers: []*Server{
			{Name: APIServer + "-1", cp: cp, ip: "127.0.0.2"},
			{Name: APIServer + "-2", cp: cp, ip: "127.0.0.3"},
		},
	}
	if err := b.start(ctx, flags); err != nil {
		return nil, errors.Join(err, b.Stop(ctx))
	}
	return b, nil
}

func (b *Balancer) start(ctx context.Context, flags []string) error {
	if err := b.cp.End(ctx, APIServer, syscall.SIGKILL); err != nil {
		return err
	}

	for _, s := range b.Servers {
		etcd := net.JoinHostPort(s.ip, "2379")
		s.SetEtcdReachable(true)
		if err := b.listen(etcd, func(c net.Conn) { s.etcd.forward(ctx, c, b.cp.box, etcdAddress) }); err != nil {
			return err
		}
		if err := b.cp.startAs(s.Name, APIServer, append(b.cp.apiServerArgs(s.ip, etcd), flags...)); err != nil {
			return err
		}
	}
	for _, s := range b.Servers {
		if err := s.join(ctx); err != nil {
			return err
		}
	}

	for _, ip := range []string{managementIP, serviceIP} {
		if err := b.listen(net.JoinHostPort(ip, servicePort), func(c net.Conn) { b.forward(ctx, c) }); err != nil {
			return err
		}
	}
	return b.cp.Ready(ctx)
}

func (b *Balancer) listen(address string, handle func(net.Conn)) error {
	listener, err := b.cp.box.Listen(address)
	if err != nil {
		return err
	}

	b.listeners = append(b.listeners, listener)
	go serveConnections(listener, handle)
	return nil
}

func (b *Balancer) forward(ctx context.Context, client net.Conn) {
	servers := slices.Clone(b.Servers)
	source, _, _ := net.SplitHostPort(client.RemoteAddr().String())
	if source != managementIP && b.turn.Add(1)%2 == 0 {
		slices.Reverse(servers)
	}

	for _, s := range servers {
		if s.clients.forward(ctx, client, b.cp.box, s.address()) {
			return
		}
	}
}

// Stop returns to the single API server.
func (b *Balancer) Stop(ctx context.Context) error {
	var errs []error
	for _, listener := range b.listeners {
		errs = append(errs, listener.Close())
	}
	for _, s := range b.Servers {
		errs = append(errs, s.Kill(ctx))
	}
	return errors.Join(append(errs, b.cp.Start(APIServer), b.cp.Ready(ctx), b.cp.DefaultRoles(ctx))...)
}

func (s *Server) address() string { return net.JoinHostPort(s.ip, servicePort) }

// Config returns the configuration of an administrator who bypasses the balancer.
func (s *Server) Config() *rest.Config {
	config := s.cp.Config()
	config.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.cp.box.DialContext(ctx, network, s.address())
	}
	return config
}

// SetInRotation sets whether the balancer uses the server. Taking it out closes its clients' connections.
func (s *Server) SetInRotation(in bool) { s.clients.setUp(in) }

// SetEtcdReachable cuts the server off from etcd, or ends that. Meanwhile it keeps its clients, and its caches fall
// behind.
func (s *Server) SetEtcdReachable(reachable bool) { s.etcd.setUp(reachable) }

// Ready waits until the server passes all its checks, including that of etcd.
func (s *Server) Ready(ctx context.Context) error {
	return s.cp.waitHealthy(ctx, s.Name, s.Config(), "/readyz")
}

// Kill ends the server, and takes it out of rotation.
func (s *Server) Kill(ctx context.Context) error {
	defer s.SetInRotation(false)
	return s.cp.End(ctx, s.Name, syscall.SIGKILL)
}

// Start undoes Kill, and waits until the server is ready.
func (s *Server) Start(ctx context.Context) error {
	if err := s.cp.Start(s.Name); err != nil {
		return err
	}
	return s.join(ctx)
}

func (s *Server) join(ctx context.Context) error {
	if err := s.Ready(ctx); err != nil {
		return err
	}
	s.SetInRotation(true)
	return nil
}
