// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// maxWatches is the number of namespaces above which one namespace's rules use a watch of all pods.
	maxWatches = 32
	idleTime   = time.Minute
	peersPage  = 250
)

// caches holds the policies, the namespaces, and the pods of those namespaces that local pods' rules can match.
type caches struct {
	api        *client.Client
	log        *slog.Logger
	wake       func(namespace string)
	policies   *watch.Cache[*policyObject, policy.Policy]
	namespaces *watch.Cache[*corev1.Namespace, namespace]

	mu    sync.Mutex
	peers map[string]*peerWatch // by namespace, or metav1.NamespaceAll
	ended bool
}

type namespace struct {
	name   string
	labels map[string]string
}

type peerWatch struct {
	*watch.Cache[*corev1.Pod, policy.Pod]
	stop  context.CancelFunc
	users map[string]time.Time // when the rules of each namespace last read it
}

// onChange returns a watch's callback that ignores updates of fields that are not cached.
func onChange[T any](f func(types.NamespacedName)) func(types.NamespacedName, *T, *T) {
	return func(name types.NamespacedName, old, now *T) {
		if !reflect.DeepEqual(old, now) {
			f(name)
		}
	}
}

func newCaches(api *client.Client, wakeOne func(namespace string), wakeAll func(), log *slog.Logger) *caches {
	c := &caches{api: api, log: log, wake: wakeOne, peers: map[string]*peerWatch{}}
	c.policies = watch.New(api, watch.Config[*policyObject, policy.Policy]{
		What: "MultiNetworkPolicies", Kind: schema.FromAPIVersionAndKind(policy.APIVersion, policy.Kind), Resource: policy.Resource,
		Object: &policyObject{}, List: &policyList{},
		Trim:    func(o *policyObject) *policy.Policy { return policy.Parse((*policy.Object)(o)) },
		Changed: onChange[policy.Policy](func(name types.NamespacedName) { wakeOne(name.Namespace) }),
	}, log)
	c.namespaces = watch.New(api, watch.Config[*corev1.Namespace, namespace]{
		What: "namespaces", Kind: corev1.SchemeGroupVersion.WithKind("Namespace"), Resource: "namespaces",
		Object: &corev1.Namespace{}, List: &corev1.NamespaceList{},
		Trim:    func(n *corev1.Namespace) *namespace { return &namespace{n.Name, n.Labels} },
		Changed: onChange[namespace](func(types.NamespacedName) { wakeAll() }),
	}, log)
	return c
}

func (c *caches) run(ctx context.Context) {
	var group sync.WaitGroup
	group.Go(func() { c.policies.Run(ctx) })
	c.namespaces.Run(ctx)
	group.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	for _, w := range c.peers {
		w.stop()
	}
}

// watchPeers returns the watch of a namespace's pods, and starts it if needed. Its changes wake user.
func (c *caches) watchPeers(namespace, user string) *peerWatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peers[namespace] == nil {
		c.peers[namespace] = c.startPeers(namespace)
	}
	c.peers[namespace].users[user] = time.Now()
	return c.peers[namespace]
}

func (c *caches) startPeers(namespace string) *peerWatch {
	ctx, stop := context.WithCancel(context.Background())
	w, changed, what := &peerWatch{stop: stop, users: map[string]time.Time{}}, wake.New(), "pods of namespace "+namespace
	if namespace == metav1.NamespaceAll {
		what = "pods of all namespaces"
	}
	w.Cache = watch.New(c.api, watch.Config[*corev1.Pod, policy.Pod]{
		What: what, Kind: corev1.SchemeGroupVersion.WithKind("Pod"), Resource: "pods", Object: &corev1.Pod{}, List: &corev1.PodList{},
		Namespace: namespace, Page: peersPage, Trim: trimPeer,
		Changed: onChange[policy.Pod](func(types.NamespacedName) { changed.Raise() }),
	}, c.log)
	if c.ended {
		return w
	}
	go w.Run(ctx)
	go func() {
		for synced := w.Synced(); ; {
			select {
			case <-ctx.Done():
				return
			case <-synced:
				synced = nil
			case <-changed:
			}
			c.mu.Lock()
			users := slices.Collect(maps.Keys(w.users))
			c.mu.Unlock()
			for _, user := range users {
				c.wake(user)
			}
		}
	}()
	return w
}

// trimPeer returns nil for a pod without addresses, which no rule can match.
func trimPeer(p *corev1.Pod) *policy.Pod {
	addresses := policy.Addresses(p)
	if len(addresses) == 0 {
		return nil
	}
	pod := policy.PodOf(p)
	pod.Addresses = addresses
	return pod
}

func (c *caches) stopIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for namespace, w := range c.peers {
		maps.DeleteFunc(w.users, func(_ string, used time.Time) bool { return time.Since(used) > idleTime })
		if len(w.users) == 0 {
			w.stop()
			delete(c.peers, namespace)
		}
	}
}

// view is the cluster as the policies of one namespace see it.
type view struct {
	policy.World
	caches    *caches
	namespace string
	created   time.Time
	pods      map[string][]*policy.Pod // the watches that have been read
	// incomplete is set when a compilation has read a watch that has no list yet.
	incomplete error
}

func (c *caches) view(namespace string) *view {
	v := &view{caches: c, namespace: namespace, created: time.Now(), pods: map[string][]*policy.Pod{}}
	v.Policies = slices.DeleteFunc(c.policies.All(), func(p *policy.Policy) bool { return p.Namespace != namespace })
	if len(v.Policies) == 0 {
		return v
	}
	v.Pods, v.Namespaces = v.peers, map[string]map[string]string{}
	for _, n := range c.namespaces.All() {
		v.Namespaces[n.name] = n.labels
	}
	return v
}

func (v *view) peers(namespaces []string) (all []*policy.Pod) {
	watches := len(v.pods)
	for _, namespace := range namespaces {
		if _, read := v.pods[namespace]; !read {
			watches++
		}
	}
	if watches > maxWatches {
		namespaces = []string{metav1.NamespaceAll}
	}
	for _, namespace := range namespaces {
		if _, read := v.pods[namespace]; !read {
			w := v.caches.watchPeers(namespace, v.namespace)
			if !wake.Closed(w.Synced()) {
				v.incomplete = fmt.Errorf("%w: %v", errWaiting, w.SyncError()) //nolint:errorlint // nil if the list has just arrived
			}
			v.pods[namespace] = slices.DeleteFunc(w.All(), func(p *policy.Pod) bool { return p == nil })
		}
		all = append(all, v.pods[namespace]...)
	}
	return all
}

type policyObject policy.Object

// DeepCopyObject implements runtime.Object.
func (o *policyObject) DeepCopyObject() runtime.Object {
	return &policyObject{o.TypeMeta, *o.DeepCopy(), slices.Clone(o.Spec)}
}

type policyList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`
	Items           []policyObject `json:"items"`
}

// DeepCopyObject implements runtime.Object. The cache modifies no item, so they are shared.
func (l *policyList) DeepCopyObject() runtime.Object {
	return &policyList{l.TypeMeta, l.ListMeta, slices.Clone(l.Items)}
}
