// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/internal/operator/metrics"
)

// RotatorConfig configures a Rotator.
type RotatorConfig struct {
	Conn *rest.Config
	// Elected is closed when this process becomes the leader.
	Elected                                   <-chan struct{}
	Namespace, Service, Secret, Configuration string // names
	Mutating                                  bool   // a MutatingWebhookConfiguration of the same name exists
	Lifetime                                  time.Duration
	Metrics                                   *metrics.Metrics
	Log                                       *slog.Logger
}

// Rotator loads the certificate from its Secret on every replica, and renews it on the leader.
type Rotator struct {
	cfg    RotatorConfig
	client client.Client
	every  time.Duration // polling interval
	names  []string
	pair   atomic.Pointer[pair]
}

// NewRotator returns a Rotator without contacting the server.
func NewRotator(cfg RotatorConfig) (*Rotator, error) {
	scheme := runtime.NewScheme()
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Secret"), meta.RESTScopeNamespace)
	mapper.Add(admissionv1.SchemeGroupVersion.WithKind("ValidatingWebhookConfiguration"), meta.RESTScopeRoot)
	mapper.Add(admissionv1.SchemeGroupVersion.WithKind("MutatingWebhookConfiguration"), meta.RESTScopeRoot)
	for _, add := range []func(*runtime.Scheme) error{corev1.AddToScheme, admissionv1.AddToScheme} {
		if err := add(scheme); err != nil {
			return nil, fmt.Errorf("create API client: %w", err)
		}
	}
	c, err := client.New(cfg.Conn, client.Options{Scheme: scheme, Mapper: mapper})
	if err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	host := cfg.Service + "." + cfg.Namespace
	return &Rotator{
		cfg: cfg, client: c, names: []string{host + ".svc", host, host + ".svc.cluster.local"},
		every: min(max(cfg.Lifetime/30, 100*time.Millisecond), time.Minute),
	}, nil
}

// NeedLeaderElection returns false, because every replica needs the certificate.
func (k *Rotator) NeedLeaderElection() bool { return false }

// SyncError returns an error until a valid certificate is loaded.
func (k *Rotator) SyncError() error {
	if p := k.pair.Load(); p == nil || !p.valid(time.Now()) {
		return fmt.Errorf("admission webhook: %w", errNoCertificate)
	}
	return nil
}

// certificate implements tls.Config.GetCertificate.
func (k *Rotator) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	p := k.pair.Load()
	if p == nil {
		return nil, errNoCertificate
	}
	return &p.tls, nil
}

// Start polls the Secret until ctx ends.
func (k *Rotator) Start(ctx context.Context) error {
	for {
		if err := k.reconcile(ctx); err != nil && ctx.Err() == nil {
			k.cfg.Log.WarnContext(ctx, "cannot load or renew the webhook certificate; retrying", "error", err)
		}
		if !k.wait(ctx, k.leads()) {
			return nil
		}
	}
}

// unreadyInterval is the polling interval while no certificate is loaded.
const unreadyInterval = 5 * time.Second

// wait sleeps for one interval or until this replica is elected. It returns false if ctx ends.
func (k *Rotator) wait(ctx context.Context, leads bool) bool {
	every := k.every
	if k.SyncError() != nil {
		every = min(every, unreadyInterval)
	}
	t := time.NewTimer(every)
	defer t.Stop()
	elected := k.cfg.Elected
	if leads {
		elected = nil
	}
	select {
	case <-t.C:
	case <-elected:
	case <-ctx.Done():
		return false
	}
	return true
}

func (k *Rotator) leads() bool {
	select {
	case <-k.cfg.Elected:
		return true
	default:
		return false
	}
}

// reconcile loads the Secret. The leader also renews it and updates the CA bundle.
func (k *Rotator) reconcile(ctx context.Context) error {
	secret := &corev1.Secret{}
	err := k.client.Get(ctx, client.ObjectKey{Namespace: k.cfg.Namespace, Name: k.cfg.Secret}, secret)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read Secret: %w", err)
	}
	now := time.Now()
	current, parseErr := readPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey], k.names)
	if parseErr == nil && current.valid(now) {
		k.use(current)
	}
	switch {
	case !k.leads():
		return nil
	case parseErr != nil || current.due(now, k.cfg.Lifetime):
		return k.renew(ctx, secret, parseErr == nil && current.valid(now))
	}
	return k.publishCA(ctx, bundle(now, secret.Data[corev1.ServiceAccountRootCAKey], current.cert))
}

// use serves a pair from now on.
func (k *Rotator) use(p *pair) {
	if old := k.pair.Load(); old == nil || !bytes.Equal(old.cert, p.cert) {
		k.cfg.Log.Info("loaded webhook certificate", "until", p.tls.Leaf.NotAfter)
	}
	k.pair.Store(p)
	k.cfg.Metrics.SetCertificateExpiry(p.tls.Leaf.NotAfter)
}

// renew issues a new certificate. If the old one is still valid, it publishes the new CA first and
// gives the API server one interval to load it.
func (k *Rotator) renew(ctx context.Context, secret *corev1.Secret, good bool) error {
	now := time.Now()
	p, err := newPair(now, k.cfg.Lifetime, k.names)
	if err != nil {
		return err
	}
	all := bundle(now, bytes.Join([][]byte{secret.Data[corev1.TLSCertKey], secret.Data[corev1.ServiceAccountRootCAKey]}, nil), p.cert)
	if good {
		if err := k.publishCA(ctx, all); err != nil {
			return err
		}
		if !k.wait(ctx, true) {
			return nil
		}
	}
	secret.Namespace, secret.Name = k.cfg.Namespace, k.cfg.Secret
	if secret.Type == "" {
		secret.Type = corev1.SecretTypeTLS
	}
	secret.Data = map[string][]byte{corev1.TLSCertKey: p.cert, corev1.TLSPrivateKeyKey: p.key, corev1.ServiceAccountRootCAKey: all}
	if secret.UID == "" {
		secret.ObjectMeta = metav1.ObjectMeta{
			Namespace: k.cfg.Namespace, Name: k.cfg.Secret,
			Labels: map[string]string{"app.kubernetes.io/name": "weft", "app.kubernetes.io/component": "operator"},
		}
		err = k.client.Create(ctx, secret)
	} else {
		err = k.client.Update(ctx, secret) // conditional on the resourceVersion
	}
	if err != nil {
		return fmt.Errorf("write Secret: %w", err)
	}
	k.use(p)
	return k.publishCA(ctx, all)
}

// publishCA sets the caBundle of every webhook in the configurations.
func (k *Rotator) publishCA(ctx context.Context, roots []byte) error {
	configurations := []client.Object{&admissionv1.ValidatingWebhookConfiguration{}}
	if k.cfg.Mutating {
		configurations = append(configurations, &admissionv1.MutatingWebhookConfiguration{})
	}
	for _, c := range configurations {
		if err := k.client.Get(ctx, client.ObjectKey{Name: k.cfg.Configuration}, c); err != nil {
			return fmt.Errorf("read webhook configuration: %w", err)
		}
		stale := false
		for _, hook := range clientConfigs(c) {
			stale = stale || !bytes.Equal(hook.CABundle, roots)
			hook.CABundle = roots
		}
		if !stale {
			continue
		}
		if err := k.client.Update(ctx, c); err != nil {
			return fmt.Errorf("write webhook configuration: %w", err)
		}
	}
	return nil
}

func clientConfigs(configuration client.Object) (all []*admissionv1.WebhookClientConfig) {
	switch c := configuration.(type) {
	case *admissionv1.ValidatingWebhookConfiguration:
		for i := range c.Webhooks {
			all = append(all, &c.Webhooks[i].ClientConfig)
		}
	case *admissionv1.MutatingWebhookConfiguration:
		for i := range c.Webhooks {
			all = append(all, &c.Webhooks[i].ClientConfig)
		}
	}
	return all
}
