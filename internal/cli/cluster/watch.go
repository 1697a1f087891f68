// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

// redrawInterval limits how often Watch redraws a busy cluster.
const redrawInterval = 250 * time.Millisecond

// Watch calls draw once, and again whenever an object that draw has listed changes.
// It returns nil when ctx is cancelled, or the first error of draw or of a watch.
func Watch(ctx context.Context, client *rest.Client, draw func(*Cache) error) error {
	watching, stop := context.WithCancelCause(ctx)
	var watches sync.WaitGroup
	defer watches.Wait()
	defer stop(nil)

	c := &Cache{client: client, changed: wake.New(), lists: map[string]map[string]rest.Object{}}
	c.start = func(q rest.Query, version string) {
		watches.Go(func() {
			if err := c.watch(watching, q, version); err != nil {
				stop(err)
			}
		})
	}

	limit := time.NewTicker(redrawInterval)
	defer limit.Stop()
	for watching.Err() == nil {
		if err := draw(c); err != nil {
			stop(err)
		}
		select {
		case <-c.changed:
			<-limit.C
		case <-watching.Done():
		}
	}

	err := context.Cause(watching)
	if ctx.Err() == nil {
		return err
	}
	return nil
}

// A Cache lists each query once and then keeps the result current with a watch.
type Cache struct {
	client  *rest.Client
	start   func(q rest.Query, version string)
	changed wake.Signal

	mu    sync.Mutex
	lists map[string]map[string]rest.Object // by query, then by namespace/name
}

// Find returns the objects that match q, sorted by namespace and name.
func (c *Cache) Find(ctx context.Context, q rest.Query) ([]rest.Object, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list, ok := c.lists[fmt.Sprint(q)]
	if !ok {
		list = map[string]rest.Object{}
		version, err := rest.Each(ctx, c.client, q, func(o rest.Object) { list[objectKey(o)] = o })
		if err != nil {
			return nil, err
		}
		c.lists[fmt.Sprint(q)] = list
		c.start(q, version)
	}
	objects := make([]rest.Object, 0, len(list))
	for _, key := range slices.Sorted(maps.Keys(list)) {
		objects = append(objects, list[key])
	}
	return objects, nil
}

// watch applies changes until the stream ends, then makes the next Find list again.
func (c *Cache) watch(ctx context.Context, q rest.Query, version string) error {
	key := fmt.Sprint(q)
	defer c.update(func() { delete(c.lists, key) })
	err := c.client.WithoutRetries().Watch(ctx, q, version, 0, func(change rest.Change, o rest.Object) {
		c.update(func() {
			if change == rest.Deleted {
				delete(c.lists[key], objectKey(o))
			} else {
				c.lists[key][objectKey(o)] = o
			}
		})
	})
	if errors.Is(err, rest.ErrInterrupted) || rest.Code(err) == http.StatusGone {
		return nil
	}
	return err
}

func (c *Cache) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Raise()
}

func objectKey(o rest.Object) string { return o.Meta.Namespace + "/" + o.Meta.Name }
