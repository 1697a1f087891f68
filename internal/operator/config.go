// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package operator

import (
	"errors"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/internal/ipam/lease"
)

// Config holds the operator's settings.
type Config struct {
	Kubeconfig     string // path; "" uses the pod's service account
	Namespace      string // of the lease, and of the webhook's Secret and Service
	NetworkDriver  bool
	Services       bool
	Placement      bool // needs Webhook
	IPAM           bool
	MetricsAddress string // serves metrics and health; "" disables them
	PProf          bool
	APIRate        int // requests per second; the burst is twice that
	LeaderElection bool
	Lease          time.Duration // leader election lease duration
	PollInterval   time.Duration // interval between checks of CiliumNodes and address leases
	// DeletedNodeDelay is how long a Node must be absent before its addresses are released.
	DeletedNodeDelay time.Duration
	// StickyReleaseDelay is how long an address of an IPAMClaim must be unneeded before it is released.
	StickyReleaseDelay time.Duration
	Webhook            Webhook
}

// Webhook configures the admission webhook.
type Webhook struct {
	Enabled bool
	Pods    bool   // also validate pod annotations
	Address string // HOST:PORT
	// Names of the Service, the certificate's Secret and the ValidatingWebhookConfiguration.
	Service, Secret, Configuration string
	CertificateLifetime            time.Duration
}

// Defaults returns the default settings.
func Defaults() Config {
	return Config{
		Namespace:          "kube-system",
		MetricsAddress:     ":9479",
		APIRate:            100,
		LeaderElection:     true,
		Lease:              15 * time.Second,
		PollInterval:       30 * time.Second,
		DeletedNodeDelay:   lease.DefaultNodeGrace,
		StickyReleaseDelay: lease.DefaultReleaseDelay,
		Webhook: Webhook{
			Address:             ":9443",
			Service:             "weft-operator",
			Secret:              "weft-operator-certificate",
			Configuration:       "weft-operator",
			CertificateLifetime: 90 * 24 * time.Hour,
		},
	}
}

// Limits of a Config.
const (
	minLease        = 2 * time.Second
	minLifetime     = 3 * time.Second
	minPollInterval = 100 * time.Millisecond
	maxRate         = 10000
)

// validate returns all errors, joined.
func (c Config) validate() error {
	var errs []error
	invalid := func(field, text string, args ...any) {
		errs = append(errs, fmt.Errorf("flag --"+field+": "+text, args...))
	}

	names := map[string]string{"namespace": c.Namespace}
	if c.Webhook.Enabled {
		names["webhook-service"], names["webhook-secret"] = c.Webhook.Service, c.Webhook.Secret
		names["webhook-configuration"] = c.Webhook.Configuration
		if _, _, err := port(c.Webhook.Address); err != nil {
			invalid("webhook-address", "%w", err)
		}
		if c.Webhook.CertificateLifetime < minLifetime {
			invalid("certificate-life", "%s is too short; the minimum is %s", c.Webhook.CertificateLifetime, minLifetime)
		}
	} else if c.Webhook.Pods {
		invalid("webhook-pods", "needs --webhook")
	}
	if c.Placement && !c.Webhook.Enabled {
		invalid("enable-placement", "needs --webhook")
	}
	for _, field := range []string{"namespace", "webhook-service", "webhook-secret", "webhook-configuration"} {
		if name, ok := names[field]; ok && len(validation.IsDNS1123Subdomain(name)) > 0 {
			invalid(field, "%q is not a valid Kubernetes object name", name)
		}
	}

	if c.APIRate < 1 || c.APIRate > maxRate {
		invalid("api-rate", "%d is not between 1 and %d", c.APIRate, maxRate)
	}
	if c.Lease < minLease {
		invalid("lease", "%s is too short; the minimum is %s", c.Lease, minLease)
	}
	if c.PollInterval < minPollInterval {
		invalid("look", "%s is too short; the minimum is %s", c.PollInterval, minPollInterval)
	}
	checkDelay("deleted-node-delay", c.DeletedNodeDelay, invalid)
	checkDelay("sticky-release-delay", c.StickyReleaseDelay, invalid)
	return errors.Join(errs...)
}

func checkDelay(flag string, d time.Duration, invalid func(flag, format string, args ...any)) {
	if d < 0 {
		invalid(flag, "%s is negative", d)
	}
}
