// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import "slices"

// An Index finds rows by keys. It changes together with the rows, also when a list replaces them all.
type Index[T any] struct {
	Name string
	Keys func(*T) []string // must not call the Cache
}

// AddIndex adds an index, unless there is one of that name.
func (c *Cache[O, T]) AddIndex(by Index[T]) {
	c.store.mu.Lock()
	defer c.store.mu.Unlock()
	if _, exists := c.store.indexes[by.Name]; exists {
		return
	}

	added := index[T]{keys: by.Keys, rows: map[string][]*T{}}
	for _, e := range c.store.entries {
		added.add(e.row)
	}
	c.store.indexes[by.Name] = added
}

// Find returns the rows with a key, in no order. The index must have been added.
func (c *Cache[O, T]) Find(by Index[T], key string) []*T {
	c.store.mu.RLock()
	defer c.store.mu.RUnlock()
	return slices.Clone(c.store.indexes[by.Name].rows[key])
}

// indexes holds the indexes of a store by name.
type indexes[T any] map[string]index[T]

// replace applies the change of a row. Either side may be nil.
func (all indexes[T]) replace(old, now *T) {
	if old == now {
		return
	}
	for _, i := range all {
		i.remove(old)
		i.add(now)
	}
}

type index[T any] struct {
	keys func(*T) []string
	rows map[string][]*T // most keys have one row, for which a set would be several times larger
}

func (i index[T]) add(row *T) {
	for _, key := range i.keysOf(row) {
		i.rows[key] = append(i.rows[key], row)
	}
}

func (i index[T]) remove(row *T) {
	for _, key := range i.keysOf(row) {
		i.rows[key] = slices.DeleteFunc(i.rows[key], func(other *T) bool { return other == row })
		if len(i.rows[key]) == 0 {
			delete(i.rows, key)
		}
	}
}

func (i index[T]) keysOf(row *T) []string {
	if row == nil {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(i.keys(row))))
}
