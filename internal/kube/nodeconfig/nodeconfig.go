// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	clientrest "k8s.io/client-go/rest"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/klog/v2"

	"github.com/weftnet/weft/api/v2alpha1"
)

// Config configures a Follower.
type Config struct {
	Node string             // node name, which is also the object's name
	Conn *clientrest.Config // how to reach the API server
	// Changed receives the initial configuration and every spec change, or nil if there is no
	// configuration. It must not block or modify the object.
	Changed func(*v2alpha1.CiliumNetworkDriverNodeConfig)
	// Manager is the field manager for conditions. The default is weft-agent.
	Manager string
	Log     *slog.Logger
}

// Follower watches the configuration of one node.
type Follower struct {
	cfg    Config
	http   *http.Client
	client *clientrest.RESTClient // cilium.io/v2alpha1
	events flowcontrol.RateLimiter
	waits  waits

	mu           sync.Mutex
	known        bool // Changed was called
	current      *v2alpha1.CiliumNetworkDriverNodeConfig
	lastErr      error // result of the last attempt
	warnedAt     time.Time
	absent       int  // consecutive 404s for the resource
	noConditions bool // the installed CRD has no conditions field

	writing     sync.Mutex // one status at a time
	reported    []metav1.Condition
	reportedUID string // UID
}

// Events beyond this rate are dropped, so that a flapping device cannot load the API server.
const (
	eventsPerSecond = 0.2
	eventBurst      = 10
)

// New returns a Follower without contacting the server.
func New(cfg Config) (*Follower, error) {
	var errs []error
	if cfg.Node == "" {
		errs = append(errs, errors.New("node: is missing"))
	}
	if cfg.Conn == nil {
		errs = append(errs, errors.New("conn: is missing"))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if cfg.Changed == nil {
		cfg.Changed = func(*v2alpha1.CiliumNetworkDriverNodeConfig) {}
	}
	if cfg.Manager == "" {
		cfg.Manager = "weft-agent"
	}
	f := &Follower{cfg: cfg, events: flowcontrol.NewTokenBucketRateLimiter(eventsPerSecond, eventBurst), waits: defaultWaits()}
	scheme := runtime.NewScheme()
	if err := v2alpha1.AddToScheme(scheme); err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	metav1.AddToGroupVersion(scheme, coreV1())
	conn := clientrest.CopyConfig(cfg.Conn)
	gv := v2alpha1.GroupVersion()
	conn.APIPath, conn.GroupVersion = "/apis", &gv
	conn.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	conn.AcceptContentTypes, conn.ContentType = typeJSON, typeJSON
	conn.QPS = -1 // requests are rare and latency matters
	var err error
	if f.http, err = clientrest.HTTPClientFor(conn); err == nil {
		f.client, err = clientrest.RESTClientForConfigAndClient(conn, f.http)
	}
	if err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	return f, nil
}

const typeJSON = "application/json"

func coreV1() schema.GroupVersion { return schema.GroupVersion{Version: "v1"} }

func (f *Follower) String() string { return "configuration of node " + f.cfg.Node }

// object names the configuration in messages.
func (f *Follower) object() string { return v2alpha1.NodeConfigKind + " " + f.cfg.Node }

// Current returns the configuration, or nil if there is none, and whether it has been read yet.
// Callers must not modify it.
func (f *Follower) Current() (*v2alpha1.CiliumNetworkDriverNodeConfig, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current, f.known
}

// SyncError returns why the watch is not in sync, or nil. A missing configuration is not an error.
func (f *Follower) SyncError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.lastErr != nil:
		return f.lastErr
	case !f.known:
		return fmt.Errorf("%s has not been read yet", f.object())
	}
	return nil
}

// Run watches the configuration until ctx ends. Call it once.
func (f *Follower) Run(ctx context.Context) error {
	defer utilnet.CloseIdleConnectionsFor(f.http.Transport)
	f.run(klog.NewContext(ctx, logr.FromSlogHandler(f.cfg.Log.Handler()))) // for client-go's logs
	return nil
}

// set stores c and calls Changed if it differs. Only Run calls it.
func (f *Follower) set(c *v2alpha1.CiliumNetworkDriverNodeConfig) {
	f.mu.Lock()
	changed := !f.known || different(f.current, c)
	f.known, f.current = true, c
	f.mu.Unlock()
	if !changed {
		return
	}
	if c == nil {
		f.cfg.Log.Info("this node has no network driver configuration", "node", f.cfg.Node)
	} else {
		f.cfg.Log.Info("received network driver configuration", "node", f.cfg.Node, "generation", c.Generation)
	}
	f.cfg.Changed(c)
}

// different ignores the status, which the driver writes itself.
func different(a, b *v2alpha1.CiliumNetworkDriverNodeConfig) bool {
	if a == nil || b == nil {
		return a != b
	}
	return a.UID != b.UID || a.Generation != b.Generation || !equality.Semantic.DeepEqual(a.Spec, b.Spec)
}
