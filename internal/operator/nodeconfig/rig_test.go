// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/metrics"
	"github.com/weftnet/weft/internal/operator/nodeconfig"
)

// Kinds of nodes.
const (
	coreNode   = "Node"
	ciliumNode = "CiliumNode"
)

// Intervals between the checks for CiliumNodes. The controller waits three of them before it trusts a deletion.
const (
	often = 50 * time.Millisecond
	never = time.Hour
)

// rig runs a Controller against the stand-in API server.
type rig struct {
	t       *testing.T
	server  *kubetest.Server
	metrics *metrics.Metrics
	elected chan struct{}
	serial  int

	mu     sync.Mutex
	events []event
}

type event struct{ object, reason string }

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, server: kubetest.New(t), metrics: metrics.New("test"), elected: make(chan struct{})}
	r.server.StreamLists(false)
	return r
}

// standBy starts the controller, and waits for its caches.
func (r *rig) standBy(pollInterval time.Duration) {
	r.t.Helper()
	log := slog.New(slog.DiscardHandler)
	conn := &rest.Config{Host: r.server.URL(), QPS: -1}
	conn.Wrap(func(next http.RoundTripper) http.RoundTripper { return metadataTransport{next} })
	watched, err := cache.New(conn, cache.Features{NetworkDriver: true}, log)
	require.NoError(r.t, err)
	c := nodeconfig.New(nodeconfig.Config{
		Cache:        watched,
		Elected:      r.elected,
		Events:       r,
		Metrics:      r.metrics,
		Log:          log,
		Workers:      1, // settle relies on the order of the queue
		PollInterval: pollInterval,
	})

	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	running.Go(func() { assert.NoError(r.t, watched.Start(r.t.Context())) })
	running.Go(func() { assert.NoError(r.t, c.Start(r.t.Context())) })
	eventually.NoError(r.t, "the caches", c.SyncError)
}

func (r *rig) lead(pollInterval time.Duration) {
	r.t.Helper()
	r.standBy(pollInterval)
	close(r.elected)
}

// Eventf implements events.EventRecorder.
func (r *rig) Eventf(about, _ runtime.Object, _, reason, _, _ string, _ ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, event{about.(interface{ GetName() string }).GetName(), reason})
}

// reasons returns the reasons of an object's events so far.
func (r *rig) reasons(object string) (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if e.object == object {
			all = append(all, e.reason)
		}
	}
	return all
}

func (r *rig) awaitReasons(object string, want ...string) {
	r.t.Helper()
	eventually.NoError(r.t, "the events of "+object, func() error {
		if got := r.reasons(object); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func (r *rig) putNode(kind, name, role string) {
	r.server.Apply(fmt.Sprintf(`{kind: %s, metadata: {name: %s, namespace: "", labels: {role: %s}}}`, kind, name, role))
}

func (r *rig) deleteNode(kind, name string) { r.server.Delete(strings.ToLower(kind)+"s", "", name) }

// putClusterConfig creates a cluster config with one pool, or edits its spec. Of two, the first by name has priority.
func (r *rig) putClusterConfig(name, role, pool string) {
	o := r.server.Object(v2alpha1.ClusterConfigResource, "", name)
	if o == nil {
		o = map[string]any{"kind": v2alpha1.ClusterConfigKind, "metadata": map[string]any{"name": name}}
	}
	r.serial++
	o["metadata"].(map[string]any)["generation"] = r.serial
	o["spec"] = map[string]any{
		"nodeSelector": map[string]any{"matchLabels": map[string]any{"role": role}},
		"spec":         map[string]any{"pools": []any{map[string]any{"name": pool}}},
	}
	r.server.Put(o)
}

// editClusterConfig is putClusterConfig, and waits until the status describes the new spec.
func (r *rig) editClusterConfig(name, role, pool string) {
	r.t.Helper()
	r.putClusterConfig(name, role, pool)
	eventually.True(r.t, "the status of "+name, func() bool {
		o := r.server.Object(v2alpha1.ClusterConfigResource, "", name)
		observed, _, _ := unstructured.NestedFieldNoCopy(o, "status", "observedGeneration")
		return observed == o["metadata"].(map[string]any)["generation"]
	})
}

// putNodeConfig writes a node config with one pool.
func (r *rig) putNodeConfig(node, pool string, annotations map[string]string) {
	r.server.Put(map[string]any{
		"kind":     v2alpha1.NodeConfigKind,
		"metadata": map[string]any{"name": node, "annotations": annotations},
		"spec":     map[string]any{"pools": []any{map[string]any{"name": pool}}},
	})
}

// noConfig is what poolOf returns for a node without a config.
const noConfig = "(no node config)"

// poolOf returns the name of the pool in a node's config.
func (r *rig) poolOf(node string) string {
	pools, _, _ := unstructured.NestedSlice(r.server.Object(v2alpha1.NodeConfigResource, "", node), "spec", "pools")
	if len(pools) == 0 {
		return noConfig
	}
	return pools[0].(map[string]any)["name"].(string)
}

func (r *rig) awaitPool(node, want string) {
	r.t.Helper()
	eventually.NoError(r.t, "the config of node "+node, func() error {
		if got := r.poolOf(node); got != want {
			return fmt.Errorf("got the pool %s, want %s", got, want)
		}
		return nil
	})
}

// settle returns once the controller has acted on the nodes as they are now. It adds a node, and waits for its
// config. That node could be queued together with the others, so it does the same with a second one.
func (r *rig) settle(kind string) {
	r.t.Helper()
	r.putClusterConfig("witness", "witness", "witness")
	for range 2 {
		r.serial++
		name := fmt.Sprint("witness-", r.serial)
		r.putNode(kind, name, "witness")
		r.awaitPool(name, "witness")
	}
}

// deletionsOf returns the requests that have tried to delete a node's config.
func (r *rig) deletionsOf(node string) []kubetest.Request {
	return slices.DeleteFunc(r.server.Requests(), func(req kubetest.Request) bool { return req.Verb != "delete" || req.Name != node })
}

// metadataTransport gives lists and watch events the kinds that a request for metadata expects. The stand-in API
// server sends whole objects.
type metadataTransport struct{ next http.RoundTripper }

func (m metadataTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := m.next.RoundTrip(req)
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(req.Header.Get("Accept"), "as=PartialObjectMetadata") {
		return res, err
	}

	whole := res.Body
	converted, w := io.Pipe()
	go func() {
		defer whole.Close()
		w.CloseWithError(copyAsMetadata(w, whole))
	}()
	res.Body = converted
	res.ContentLength = -1
	return res, nil
}

func copyAsMetadata(w io.Writer, whole io.Reader) error {
	for decoder := json.NewDecoder(whole); ; {
		var value map[string]any
		if err := decoder.Decode(&value); err != nil {
			return err
		}

		object, kind := value, "PartialObjectMetadataList"
		if changed, isEvent := value["object"].(map[string]any); isEvent {
			object, kind = changed, "PartialObjectMetadata"
		}
		object["apiVersion"] = "meta.k8s.io/v1"
		object["kind"] = kind
		if err := json.NewEncoder(w).Encode(value); err != nil {
			return err
		}
	}
}
