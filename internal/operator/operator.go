// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package operator wires up weft-operator: leader election, the config controller, address
// reclamation, Service endpoints, pod placement, the admission webhook and the metrics server.
//
// A disabled component is not started and needs no RBAC permissions. The process exits when it loses
// the lease. On shutdown it releases the lease after its last request.
package operator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	clientgo "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	ctrl "sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/health"
	kuberest "github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/operator/addresses"
	"github.com/weftnet/weft/internal/operator/controller"
	"github.com/weftnet/weft/internal/operator/endpoints"
	"github.com/weftnet/weft/internal/operator/metrics"
	"github.com/weftnet/weft/internal/operator/placement"
	"github.com/weftnet/weft/internal/operator/webhook"
)

// leaseName names the leader election Lease.
const leaseName = "weft-operator"

// Operator is one replica.
type Operator struct {
	cfg     Config
	log     *slog.Logger
	conn    *rest.Config
	metrics *metrics.Metrics
	ready   []func() error
}

// New validates cfg and returns an Operator without contacting the server.
func New(cfg Config, version string, log *slog.Logger) (*Operator, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	conn, err := connect(cfg.Kubeconfig)
	if err != nil {
		return nil, err
	}
	conn.QPS, conn.Burst = float32(cfg.APIRate), 2*cfg.APIRate
	conn.UserAgent = "weft-operator/" + version
	return &Operator{cfg: cfg, log: log, conn: conn, metrics: metrics.New(version)}, nil
}

func connect(kubeconfig string) (*rest.Config, error) {
	if kubeconfig == "" {
		conn, err := rest.InClusterConfig()
		if err != nil {
			return nil, fmt.Errorf("no kubeconfig set; load in-cluster configuration: %w", err)
		}
		return conn, nil
	}
	conn, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig: %w", err)
	}
	return conn, nil
}

// Run runs the operator until ctx ends.
func (o *Operator) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	run := func(context.Context) error { <-ctx.Done(); return nil }
	if o.cfg.NetworkDriver || o.cfg.IPAM || o.cfg.Services || o.cfg.Webhook.Enabled {
		m, err := o.manager()
		if err != nil {
			return err
		}
		run = m.Start
	} else {
		o.log.InfoContext(ctx, "nothing to do; pass --enable-network-driver, --enable-ipam, --enable-services or --webhook")
	}
	if o.cfg.MetricsAddress != "" {
		server := health.New(health.Options{Address: o.cfg.MetricsAddress, Metrics: o.metrics.Handler(), Ready: o.isReady, PProf: o.cfg.PProf}, o.log.With("part", "health"))
		g.Go(func() error { return server.Run(ctx) })
	}
	g.Go(func() error { return run(ctx) })
	return g.Wait()
}

// isReady reports readiness and the reasons against it.
func (o *Operator) isReady() (bool, []string) {
	var reasons []string
	for _, check := range o.ready {
		if err := check(); err != nil {
			reasons = append(reasons, err.Error())
		}
	}
	return len(reasons) == 0, reasons
}

// manager builds a manager with the enabled components.
func (o *Operator) manager() (manager.Manager, error) {
	log := logr.FromSlogHandler(o.log.With("part", "manager").Handler())
	ctrl.SetLogger(log) //nolint:forbidigo // the library has one for all of a process
	scheme := runtime.NewScheme()
	if err := errors.Join(clientgo.AddToScheme(scheme), v2alpha1.AddToScheme(scheme)); err != nil {
		return nil, fmt.Errorf("create scheme: %w", err)
	}
	options := manager.Options{
		Scheme: scheme, Logger: log, MapperProvider: noMapper,
		Metrics:        metricsserver.Options{BindAddress: "0"}, // o.metrics is served instead
		LeaderElection: o.cfg.LeaderElection, LeaderElectionID: leaseName, LeaderElectionNamespace: o.cfg.Namespace,
		LeaderElectionReleaseOnCancel: true, GracefulShutdownTimeout: new(shutdownTimeout),
		LeaseDuration: new(o.cfg.Lease), RenewDeadline: new(o.cfg.Lease * 2 / 3), RetryPeriod: new(o.cfg.Lease * 2 / 15),
	}
	m, err := manager.New(o.conn, options)
	if err != nil {
		return nil, fmt.Errorf("create manager: %w", err)
	}
	parts, err := o.parts(m)
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		if err := m.Add(p); err != nil {
			return nil, fmt.Errorf("create manager: %w", err)
		}
	}
	return m, nil
}

// parts returns the enabled components.
func (o *Operator) parts(m manager.Manager) ([]manager.Runnable, error) {
	parts := []manager.Runnable{manager.RunnableFunc(o.leads)}
	if o.cfg.NetworkDriver {
		c, err := controller.New(controller.Config{
			Conn: o.conn, Elected: m.Elected(), Events: m.GetEventRecorder(leaseName), Metrics: o.metrics, Log: o.log.With("part", "controller"), PollInterval: o.cfg.PollInterval,
		})
		if err != nil {
			return nil, err
		}
		parts = append(parts, c)
		o.ready = append(o.ready, c.SyncError)
	}
	var ipamAPI *kuberest.Client
	if o.cfg.IPAM {
		c, err := addresses.New(addresses.Config{
			Conn: o.conn, Elected: m.Elected(), Interval: o.cfg.PollInterval, NodeGrace: o.cfg.DeletedNodeDelay,
			Metrics: o.metrics, Log: o.log.With("part", "ipam"),
		})
		if err != nil {
			return nil, err
		}
		parts, ipamAPI = append(parts, c), c.API()
		o.ready = append(o.ready, c.SyncError)
	}
	if o.cfg.Services {
		c, err := endpoints.New(endpoints.Config{Conn: o.conn, Elected: m.Elected(), Leases: o.cfg.IPAM, Log: o.log.With("part", "services")})
		if err != nil {
			return nil, err
		}
		parts = append(parts, c)
		o.ready = append(o.ready, c.SyncError)
	}
	if !o.cfg.Webhook.Enabled {
		return parts, nil
	}
	webhooks, err := o.webhooks(m, ipamAPI)
	return append(parts, webhooks...), err
}

// webhooks returns the components that serve admission requests. ipamAPI is nil without IPAM.
func (o *Operator) webhooks(m manager.Manager, ipamAPI *kuberest.Client) ([]manager.Runnable, error) {
	w := o.cfg.Webhook
	host, n, err := port(w.Address)
	if err != nil {
		return nil, err
	}
	log := o.log.With("part", "webhook")
	k, err := webhook.NewRotator(webhook.RotatorConfig{
		Conn: o.conn, Elected: m.Elected(), Namespace: o.cfg.Namespace, Service: w.Service, Secret: w.Secret,
		Configuration: w.Configuration, Mutating: o.cfg.Placement, Lifetime: w.CertificateLifetime, Metrics: o.metrics, Log: log,
	})
	if err != nil {
		return nil, err
	}
	server := webhook.Server(host, n, webhook.Kinds{Pods: w.Pods, Claims: o.cfg.NetworkDriver}, ipamAPI, k, o.metrics, log)
	o.ready = append(o.ready, k.SyncError)
	if !o.cfg.Placement {
		return []manager.Runnable{k, server}, nil
	}
	c, err := placement.New(placement.Config{Conn: o.conn, Elected: m.Elected(), Namespace: o.cfg.Namespace, Log: o.log.With("part", "placement")})
	if err != nil {
		return nil, err
	}
	server.Register(placement.Path, &admission.Webhook{Handler: c})
	o.ready = append(o.ready, c.SyncError)
	return []manager.Runnable{k, server, c}, nil
}

// shutdownTimeout is the grace period for running work.
const shutdownTimeout = 20 * time.Second

// leads sets the leader metric once this replica is elected.
func (o *Operator) leads(ctx context.Context) error {
	o.metrics.SetLeader()
	<-ctx.Done()
	return nil
}

// noMapper disables discovery. The components have static mappers.
func noMapper(*rest.Config, *httpClient) (meta.RESTMapper, error) {
	return meta.NewDefaultRESTMapper(nil), nil
}

// port parses HOST:PORT.
func port(address string) (host string, n int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	n, err = strconv.Atoi(text)
	if err != nil || n < 1 || n > 65535 {
		return "", 0, fmt.Errorf("%q is not a port between 1 and 65535", text)
	}
	return host, n, nil
}
