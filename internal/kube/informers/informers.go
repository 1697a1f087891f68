// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package informers caches the node's pods and all NetworkAttachmentDefinitions (NADs) for the agent.
// It also provides uncached reads and the annotation patch.
//
// RBAC: get, list and watch on pods and on network-attachment-definitions, patch on pods/status,
// create on events, get on resourceclaims and list on resourceslices.
//
// Cached objects are immutable and trimmed to the fields in use. NADs beyond MaxKept or MaxAllKept
// keep only their size and a summary. Besides the watch, the response to a request updates the cache
// if it is newer. No API error stops Run. Every request is counted, and every request error is a
// *rest.Error.
package informers

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/go-logr/logr"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	clientrest "k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/weftnet/weft/internal/kube/events"
)

// Config configures a Cluster.
type Config struct {
	NodeName   string // selects the pods to watch
	Kubeconfig string // path; "" uses the pod's service account
	UserAgent  string // "" = weft-agent
	// Outline optionally summarizes the configuration of a NAD that is too large to cache.
	Outline func(config string) string
}

// Ref identifies one pod. The UID distinguishes it from a later pod with the same name.
type Ref struct{ Namespace, Name, UID string }

func (r Ref) String() string { return "pod " + r.Namespace + "/" + r.Name }

// Cluster is an agent's view of the cluster. It is safe for concurrent use. The caches are empty until
// Run is called.
type Cluster struct {
	log    *slog.Logger
	server string // for messages

	conn  *clientrest.Config
	http  *http.Client
	core  *clientrest.RESTClient // core/v1
	nad   *clientrest.RESTClient // k8s.cni.cncf.io/v1
	plain *clientrest.RESTClient // resource.k8s.io/v1, undecoded JSON

	contact  *contact
	pods     *table[Pod]
	nads     *table[NAD]
	watchers [2]*watcher
	events   *events.Recorder
	synced   chan struct{}
}

// New returns a Cluster without contacting the server.
func New(cfg Config, log *slog.Logger) (*Cluster, error) {
	c := &Cluster{log: log, contact: &contact{requests: map[string]uint64{}}, synced: make(chan struct{})}
	conn, err := connection(cfg, c.contact)
	if err != nil {
		return nil, err
	}
	c.server, c.conn = conn.Host, conn
	if err := c.connect(conn); err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	c.pods = newTable(trimPod, (*Pod).id, Pod.unversioned)
	t := trimmer{cfg.Outline}
	c.nads = newTable(t.trim, (*NAD).id, NAD.unversioned)
	c.nads.budget = t.budget()
	c.watchers = [2]*watcher{c.watchPods(cfg.NodeName), c.watchNADs()}
	c.events = events.NewRecorder(cfg.NodeName, c.createEvent, log)
	return c, nil
}

// Conn returns the configuration for further clients. Their requests are counted in Requests.
func (c *Cluster) Conn() *clientrest.Config { return clientrest.CopyConfig(c.conn) }

// Run watches the cluster and sends events until ctx ends. Call it once.
func (c *Cluster) Run(ctx context.Context) error {
	defer utilnet.CloseIdleConnectionsFor(c.http.Transport)
	ctx = klog.NewContext(ctx, logr.FromSlogHandler(c.log.Handler())) // for client-go's logs
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, f := range c.watchers {
		wg.Go(func() { f.run(ctx) })
	}
	wg.Go(func() { c.events.Run(ctx) })
	for _, complete := range []<-chan struct{}{c.pods.complete, c.nads.complete} {
		select {
		case <-ctx.Done():
			return nil
		case <-complete:
		}
	}
	c.log.Info("caches synced", "pods", c.pods.len(), "networks", c.nads.len())
	close(c.synced)
	<-ctx.Done()
	return nil
}

// Synced is closed once both caches hold a full list. They stay usable during an API outage;
// LastContact shows their age.
func (c *Cluster) Synced() <-chan struct{} { return c.synced }

// SyncError returns why the caches are not in sync, or nil. Readiness and the CLI show it.
func (c *Cluster) SyncError() error {
	for _, f := range c.watchers {
		if err := f.syncError(); err != nil {
			return err
		}
	}
	return nil
}

// Pod returns a cached pod.
func (c *Cluster) Pod(namespace, name string) (*Pod, bool) { return c.pods.row(key{namespace, name}) }

// PodByUID returns the cached pod with the given UID.
func (c *Cluster) PodByUID(uid string) (*Pod, bool) {
	return c.pods.find(func(p *Pod) bool { return p.UID == uid })
}

// Pods returns the cached pods, sorted by namespace and name.
func (c *Cluster) Pods() []*Pod { return c.pods.all() }

// NAD returns a cached NAD.
func (c *Cluster) NAD(namespace, name string) (*NAD, bool) { return c.nads.row(key{namespace, name}) }

// NADs returns the cached NADs, sorted by namespace and name.
func (c *Cluster) NADs() []*NAD { return c.nads.all() }

// NotifyPods registers f to be called after a cached pod is added, changed or deleted. Call it before
// Run. f must not block or call the Cluster.
func (c *Cluster) NotifyPods(f func(Ref)) { c.pods.notify = append(c.pods.notify, f) }

// NotifyReconnect registers f to be called when the pod watch recovers from an error. Call it before
// Run. f must not block or call the Cluster.
func (c *Cluster) NotifyReconnect(f func()) {
	c.watchers[0].recovered = append(c.watchers[0].recovered, f)
}

// LastContact returns when data last arrived from the API server, or the zero time. An idle watch
// delivers a bookmark about once a minute.
func (c *Cluster) LastContact() time.Time { return c.contact.last() }

// Requests returns request counts by verb and resource, such as "patch pods/status".
func (c *Cluster) Requests() map[string]uint64 { return c.contact.counts() }
