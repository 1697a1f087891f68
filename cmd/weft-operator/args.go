// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"flag"
	"fmt"
	"io"
	"log/slog"

	"github.com/weftnet/weft/internal/operator"
)

const usage = `weft-operator creates each node's network driver configuration from the cluster configurations
that select it. It can also reclaim IP addresses, publish secondary addresses in Services, and run
an admission webhook that rejects invalid NADs and configurations. Replicas elect one leader.

  weft-operator [flags]           run until SIGTERM

Examples:
  weft-operator --enable-network-driver
  weft-operator --enable-network-driver --webhook --webhook-pods
  weft-operator --kubeconfig ~/.kube/config --enable-network-driver --metrics-address 127.0.0.1:9480

Flags:
  --enable-network-driver  create node configurations from cluster configurations
                           (alias: --enable-cilium-network-driver)
  --enable-ipam            reclaim the addresses of dead nodes and deleted IPAMClaims, and
                           export the usage of address pools
  --deleted-node-delay TIME
                           how long a Node must be deleted before its addresses are reclaimed (10m)
  --sticky-release-delay TIME
                           how long a sticky address must be unneeded before it is released (1h)
  --enable-services        write the EndpointSlices of Services on secondary networks
  --enable-placement       label nodes with their host links, and add affinity, node selectors and
                           device requests to new pods; needs --webhook
  --kubeconfig FILE        use this kubeconfig instead of the pod's service account
  --namespace NAME         namespace of the Lease and of the webhook's Secret and Service
                           (POD_NAMESPACE, else kube-system)
  --metrics-address ADDR   serve /metrics, /healthz and /readyz here; "" disables them (:9479)
  --pprof                  also serve /debug/pprof
  --api-rate N             API requests per second, except lists, watches and IPAM;
                           the burst is twice that (100)
  --leader-election=BOOL   set to false only with a single replica (true)
  --lease TIME             leader election lease duration (15s)
  --look TIME              interval between checks of CiliumNodes and address leases (30s)

  --webhook                validate NADs, node configurations and cluster configurations
  --webhook-pods           also validate the network annotations of pods
  --webhook-address ADDR   listen address (:9443)
  --webhook-service NAME   Service in front of the webhook (weft-operator)
  --webhook-secret NAME    Secret that stores the certificate (weft-operator-certificate)
  --webhook-configuration NAME
                           ValidatingWebhookConfiguration that receives the CA bundle
                           (weft-operator)
  --certificate-life TIME  certificate lifetime; renewal starts after two thirds of it (2160h)

  --log-level LEVEL        debug, info, warn or error (info)
  --log-format FORMAT      json or text (json)
  --help                   show this text
  --version                show the version

Exit codes: 0 success, 1 failure (such as losing the lease), 2 invalid usage.
`

// options holds the parsed flags.
type options struct {
	config  operator.Config
	level   slog.Level
	format  string
	version bool
}

// flagsOf binds the flags to o.
func flagsOf(o *options) *flag.FlagSet {
	c := &o.config
	flags := flag.NewFlagSet("weft-operator", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Usage = func() {}

	flags.BoolVar(&c.IPAM, "enable-ipam", false, "")
	flags.BoolVar(&c.Placement, "enable-placement", false, "")
	flags.BoolVar(&c.Services, "enable-services", false, "")
	for _, name := range []string{"enable-network-driver", "enable-cilium-network-driver"} {
		flags.BoolVar(&c.NetworkDriver, name, false, "")
	}

	flags.StringVar(&c.Kubeconfig, "kubeconfig", "", "")
	flags.StringVar(&c.Namespace, "namespace", c.Namespace, "")
	flags.StringVar(&c.MetricsAddress, "metrics-address", c.MetricsAddress, "")
	flags.BoolVar(&c.PProf, "pprof", false, "")
	flags.IntVar(&c.APIRate, "api-rate", c.APIRate, "")

	flags.BoolVar(&c.LeaderElection, "leader-election", c.LeaderElection, "")
	flags.DurationVar(&c.Lease, "lease", c.Lease, "")
	flags.DurationVar(&c.PollInterval, "look", c.PollInterval, "")
	flags.DurationVar(&c.DeletedNodeDelay, "deleted-node-delay", c.DeletedNodeDelay, "")
	flags.DurationVar(&c.StickyReleaseDelay, "sticky-release-delay", c.StickyReleaseDelay, "")

	w := &c.Webhook
	flags.BoolVar(&w.Enabled, "webhook", false, "")
	flags.BoolVar(&w.Pods, "webhook-pods", false, "")
	flags.StringVar(&w.Address, "webhook-address", w.Address, "")
	flags.StringVar(&w.Service, "webhook-service", w.Service, "")
	flags.StringVar(&w.Secret, "webhook-secret", w.Secret, "")
	flags.StringVar(&w.Configuration, "webhook-configuration", w.Configuration, "")
	flags.DurationVar(&w.CertificateLifetime, "certificate-life", w.CertificateLifetime, "")

	flags.TextVar(&o.level, "log-level", slog.LevelInfo, "")
	flags.StringVar(&o.format, "log-format", "json", "")
	flags.BoolVar(&o.version, "version", false, "")
	return flags
}

func parse(args []string, namespace string) (options, error) {
	o := options{config: operator.Defaults()}
	if namespace != "" {
		o.config.Namespace = namespace
	}
	flags := flagsOf(&o)
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.format != "json" && o.format != "text" {
		return o, fmt.Errorf("flag --log-format: %q is neither json nor text", o.format)
	}
	return o, nil
}
