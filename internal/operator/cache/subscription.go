// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"fmt"

	toolscache "k8s.io/client-go/tools/cache"
	ctrlcache "sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// A Kind is a kind of API object, cached as values of type T.
type Kind[T any] struct {
	object client.Object // an empty one, of the type that is requested
}

// A Subscription holds the watches of one component. All calls of Watch come before its other methods.
type Subscription struct {
	cache   *Cache
	what    string
	watches []watch
	err     error // of a call of Watch
}

type watch struct {
	object   client.Object
	informer ctrlcache.Informer
	handler  toolscache.ResourceEventHandlerRegistration
}

// Subscribe returns an empty Subscription. what completes "waiting for the initial list of".
func (c *Cache) Subscribe(what string) *Subscription { return &Subscription{cache: c, what: what} }

// Watch adds the kind to s. changed may be nil; it is called for each existing object and each change,
// with nil for the side on which the object does not exist.
func (k Kind[T]) Watch(s *Subscription, changed func(old, now *T), indexes ...Index[T]) Store[T] {
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	w := watch{object: k.object}
	var err error
	w.informer, err = c.informers.GetInformer(context.Background(), k.object, ctrlcache.BlockUntilSynced(false))
	if err == nil && len(indexes) > 0 {
		err = w.informer.AddIndexers(newIndexers(w.informer, indexes))
	}
	if err == nil {
		w.handler, err = w.informer.AddEventHandler(handler(changed))
	}
	if err != nil {
		s.err = fmt.Errorf("start watches: %w", err)
		return Store[T]{toolscache.NewIndexer(toolscache.MetaNamespaceKeyFunc, nil)}
	}
	c.users[k.object]++
	s.watches = append(s.watches, w)
	return Store[T]{w.informer.(toolscache.SharedIndexInformer).GetIndexer()}
}

func handler[T any](changed func(old, now *T)) toolscache.ResourceEventHandlerFuncs {
	if changed == nil {
		return toolscache.ResourceEventHandlerFuncs{}
	}
	return toolscache.ResourceEventHandlerFuncs{
		AddFunc:    func(now any) { changed(nil, now.(*T)) },
		UpdateFunc: func(old, now any) { changed(old.(*T), now.(*T)) },
		DeleteFunc: func(object any) {
			if last, ok := object.(toolscache.DeletedFinalStateUnknown); ok {
				object = last.Obj
			}
			if old, ok := object.(*T); ok {
				changed(old, nil)
			}
		},
	}
}

// SyncError returns nil once the component has been given the initial list of each of its kinds.
func (s *Subscription) SyncError() error {
	for _, w := range s.watches {
		if !w.handler.HasSynced() {
			return fmt.Errorf("waiting for the initial list of %s", s.what)
		}
	}
	return s.err
}

// Wait returns true once SyncError returns nil, or false if ctx ends first.
func (s *Subscription) Wait(ctx context.Context) bool {
	return toolscache.WaitForCacheSync(ctx.Done(), func() bool { return s.SyncError() == nil })
}

// Close stops the calls of changed, and the watches that no other component uses.
func (s *Subscription) Close(ctx context.Context) {
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range s.watches {
		// Both calls fail only for arguments that Watch did not accept.
		_ = w.informer.RemoveEventHandler(w.handler)
		c.users[w.object]--
		if c.users[w.object] == 0 {
			_ = c.informers.RemoveInformer(ctx, w.object)
		}
	}
}

// A Store reads the cached objects of one kind. They are shared, and must not be modified.
type Store[T any] struct{ indexer toolscache.Indexer }

// An Index finds objects by keys. Components share the indexes of a kind that have the same name.
type Index[T any] struct {
	Name string
	Keys func(*T) []string
}

// newIndexers returns the indexes that the informer lacks.
func newIndexers[T any](informer ctrlcache.Informer, indexes []Index[T]) toolscache.Indexers {
	all, existing := toolscache.Indexers{}, informer.(toolscache.SharedIndexInformer).GetIndexer().GetIndexers()
	for _, index := range indexes {
		if existing[index.Name] == nil {
			all[index.Name] = func(object any) ([]string, error) { return index.Keys(object.(*T)), nil }
		}
	}
	return all
}

// Get returns the object with a key of the form namespace/name or name, or nil.
func (s Store[T]) Get(key string) *T {
	object, _, _ := s.indexer.GetByKey(key) // never fails
	t, _ := object.(*T)
	return t
}

// All returns all objects, in no order.
func (s Store[T]) All() []*T { return typed[T](s.indexer.List()) }

// In returns the objects of a namespace, in no order.
func (s Store[T]) In(namespace string) []*T {
	return s.Find(Index[T]{Name: toolscache.NamespaceIndex}, namespace)
}

// Find returns the objects with a key, in no order. The index must have been passed to Watch.
func (s Store[T]) Find(index Index[T], key string) []*T {
	objects, _ := s.indexer.ByIndex(index.Name, key) // fails only for an unknown index
	return typed[T](objects)
}

func typed[T any](objects []any) []*T {
	all := make([]*T, len(objects))
	for i, object := range objects {
		all[i] = object.(*T)
	}
	return all
}
