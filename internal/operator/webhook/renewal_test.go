// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/internal/operator/metrics"
)

// certificateAPI stores the Secret and the CA bundle. Each write takes two seconds.
type certificateAPI struct {
	client.Client

	mu     sync.Mutex
	secret *corev1.Secret
	roots  []byte
}

func (a *certificateAPI) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch into := into.(type) {
	case *corev1.Secret:
		if a.secret == nil {
			return apierrors.NewNotFound(corev1.Resource("secrets"), key.Name)
		}
		a.secret.DeepCopyInto(into)
	case *admissionv1.ValidatingWebhookConfiguration:
		into.Webhooks = []admissionv1.ValidatingWebhook{{ClientConfig: admissionv1.WebhookClientConfig{CABundle: a.roots}}}
	}
	return nil
}

func (a *certificateAPI) Create(ctx context.Context, object client.Object, _ ...client.CreateOption) error {
	object.SetUID("created")
	return a.Update(ctx, object)
}

func (a *certificateAPI) Update(_ context.Context, object client.Object, _ ...client.UpdateOption) error {
	time.Sleep(2 * time.Second)

	a.mu.Lock()
	defer a.mu.Unlock()
	switch object := object.(type) {
	case *corev1.Secret:
		a.secret = object.DeepCopy()
	case *admissionv1.ValidatingWebhookConfiguration:
		a.roots = object.Webhooks[0].ClientConfig.CABundle
	}
	return nil
}

func (a *certificateAPI) replaceSecret(secret *corev1.Secret) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.secret = secret
}

func (a *certificateAPI) verify(certificate *x509.Certificate) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(a.roots)
	_, err := certificate.Verify(x509.VerifyOptions{Roots: roots})
	return err
}

// startReplica returns a function that gives the certificate that the replica serves.
func (a *certificateAPI) startReplica(t *testing.T, leads bool) func() *x509.Certificate {
	t.Helper()
	elected := make(chan struct{})
	if leads {
		close(elected)
	}

	r := NewRotator(RotatorConfig{
		Client:    a,
		Elected:   elected,
		Namespace: "kube-system",
		Service:   "weft-operator",
		Lifetime:  90 * 24 * time.Hour,
		Metrics:   metrics.New("test"),
		Log:       slog.New(slog.DiscardHandler),
	})
	go r.Start(t.Context())
	time.Sleep(20 * time.Second) // replicas poll at different times

	return func() *x509.Certificate {
		served, err := r.certificate(nil)
		require.NoError(t, err)
		return served.Leaf
	}
}

func TestForcedRenewalKeepsBothReplicasTrusted(t *testing.T) {
	for name, secret := range map[string]*corev1.Secret{
		"the Secret is deleted": nil,
		"the Secret is emptied": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api := &certificateAPI{}
				leader := api.startReplica(t, true)
				standby := api.startReplica(t, false)
				old := leader()

				api.replaceSecret(secret)
				for second := range 180 {
					require.NoError(t, api.verify(leader()), "the leader after %d s", second)
					require.NoError(t, api.verify(standby()), "the standby after %d s", second)
					time.Sleep(time.Second)
				}

				assert.Error(t, api.verify(old), "the old key may have leaked")
			})
		})
	}
}

func TestReplicaThatDoesNotLeadOnlyFillsAnEmptyBundle(t *testing.T) {
	other := made(t, time.Now(), time.Hour).cert
	for name, before := range map[string][]byte{"empty": nil, "set": other} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first := &certificateAPI{}
				first.startReplica(t, true)
				first.mu.Lock()
				api := &certificateAPI{secret: first.secret, roots: before}
				first.mu.Unlock()

				served := api.startReplica(t, false)

				assert.Equal(t, before == nil, api.verify(served()) == nil, "the API server trusts the replica")
			})
		})
	}
}
