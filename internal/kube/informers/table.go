// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/tools/cache"
)

type key struct{ namespace, name string }

// table caches one resource as immutable rows. It implements cache.TransformingStore.
type table[T any] struct {
	trim func(any) (*T, error)
	id   func(*T) (Ref, string) // identity and resourceVersion
	// unversioned clears the resourceVersion.
	unversioned func(T) T
	complete    chan struct{} // closed after the first full list
	notify      []func(Ref)
	budget      budget[T]

	mu     sync.RWMutex
	rows   map[key]*T
	size   int // total for the budget
	filled bool
}

// budget limits the total size of data that can be reread. The zero value has no limit.
type budget[T any] struct {
	most   int
	sizeOf func(*T) int
	shrink func(*T) *T // drops that data
}

// fit shrinks r if adding it to size would exceed the limit. It returns r and the new total.
func (b budget[T]) fit(r *T, size int) (*T, int) {
	if b.sizeOf == nil {
		return r, 0
	}
	if size+b.sizeOf(r) > b.most {
		r = b.shrink(r)
	}
	return r, size + b.sizeOf(r)
}

func (b budget[T]) of(r *T) int {
	if b.sizeOf == nil || r == nil {
		return 0
	}
	return b.sizeOf(r)
}

func newTable[T any](trim func(any) (*T, error), id func(*T) (Ref, string), unversioned func(T) T) *table[T] {
	return &table[T]{trim: trim, id: id, unversioned: unversioned, complete: make(chan struct{}), rows: map[key]*T{}}
}

func (t *table[T]) len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.rows)
}

func (t *table[T]) row(k key) (*T, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	r, ok := t.rows[k]
	return r, ok
}

// find returns any matching row.
func (t *table[T]) find(match func(*T) bool) (*T, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, r := range t.rows {
		if match(r) {
			return r, true
		}
	}
	return nil, false
}

func (t *table[T]) all() []*T {
	t.mu.RLock()
	rows := make([]*T, 0, len(t.rows))
	for _, r := range t.rows {
		rows = append(rows, r)
	}
	t.mu.RUnlock()
	slices.SortFunc(rows, func(a, b *T) int {
		x, _ := t.id(a)
		y, _ := t.id(b)
		return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
	})
	return rows
}

// put stores r unless the cached row is at least as new. If known is set, it only updates an existing
// row with the same UID.
func (t *table[T]) put(r *T, known bool) {
	ref, version := t.id(r)
	k := key{ref.Namespace, ref.Name}
	t.mu.Lock()
	old := t.rows[k]
	if old == nil && known {
		t.mu.Unlock()
		return
	}
	if old != nil {
		oldRef, oldVersion := t.id(old)
		if known && oldRef.UID != ref.UID || oldRef.UID == ref.UID && !newer(version, oldVersion) {
			t.mu.Unlock()
			return
		}
	}
	r, t.size = t.budget.fit(r, t.size-t.budget.of(old))
	t.rows[k] = r
	t.mu.Unlock()
	t.changed(old, r)
}

// refresh stores a row that did not come from the watch. It never restores a deleted object.
func (t *table[T]) refresh(r *T) { t.put(r, true) }

// newer compares resourceVersions. An unparsable version counts as newer.
func newer(version, than string) bool {
	c, err := resourceversion.CompareResourceVersion(version, than)
	return err != nil || c > 0
}

// changed notifies subscribers. Either old or r may be nil.
func (t *table[T]) changed(old, r *T) {
	if len(t.notify) == 0 {
		return
	}
	emit := func(row *T) {
		ref, _ := t.id(row)
		for _, f := range t.notify {
			f(ref)
		}
	}
	switch {
	case r == nil:
		emit(old)
	case old == nil:
		emit(r)
	default:
		oldRef, _ := t.id(old)
		ref, _ := t.id(r)
		if oldRef.UID != ref.UID {
			emit(old)
		}
		if !t.same(old, r) {
			emit(r)
		}
	}
}

// same ignores the resourceVersion, because most updates touch no cached field.
func (t *table[T]) same(a, b *T) bool {
	return reflect.DeepEqual(t.unversioned(*a), t.unversioned(*b))
}

// trimmed wraps a row for the Reflector's temporary store, which needs metadata.
type trimmed[T any] struct {
	metav1.ObjectMeta
	row *T
}

// Transformer implements cache.TransformingStore, so that objects are trimmed while a list is
// streamed. The Reflector calls it once per list.
func (t *table[T]) Transformer() cache.TransformFunc {
	size := 0
	return func(o any) (any, error) {
		if _, done := o.(*trimmed[T]); done {
			return o, nil
		}
		row, err := t.trim(o)
		if err != nil {
			return nil, err
		}
		row, size = t.budget.fit(row, size)
		ref, version := t.id(row)
		return &trimmed[T]{metav1.ObjectMeta{Namespace: ref.Namespace, Name: ref.Name, ResourceVersion: version}, row}, nil
	}
}

func (t *table[T]) rowOf(o any) (*T, error) {
	if done, ok := o.(*trimmed[T]); ok {
		return done.row, nil
	}
	return t.trim(o)
}

// Add implements cache.ReflectorStore.
func (t *table[T]) Add(o any) error {
	r, err := t.rowOf(o)
	if err != nil {
		return err
	}
	t.put(r, false)
	return nil
}

// Update implements cache.ReflectorStore.
func (t *table[T]) Update(o any) error { return t.Add(o) }

// Delete implements cache.ReflectorStore.
func (t *table[T]) Delete(o any) error {
	r, err := t.rowOf(o)
	if err != nil {
		return err
	}
	ref, _ := t.id(r)
	k := key{ref.Namespace, ref.Name}
	t.mu.Lock()
	old := t.rows[k]
	delete(t.rows, k)
	t.size -= t.budget.of(old)
	t.mu.Unlock()
	if old != nil {
		t.changed(old, nil)
	}
	return nil
}

// Replace implements cache.ReflectorStore.
func (t *table[T]) Replace(list []any, _ string) error {
	rows, size := make(map[key]*T, len(list)), 0
	for _, o := range list {
		r, err := t.rowOf(o)
		if err != nil {
			return err
		}
		ref, _ := t.id(r)
		rows[key{ref.Namespace, ref.Name}], size = t.budget.fit(r, size)
	}
	t.mu.Lock()
	old := t.rows
	t.rows, t.size = maps.Clone(rows), size // rows is read below without the lock
	first := !t.filled
	t.filled = true
	t.mu.Unlock()
	for k, r := range old {
		if rows[k] == nil {
			t.changed(r, nil)
		}
	}
	for k, r := range rows {
		t.changed(old[k], r)
	}
	if first {
		close(t.complete)
	}
	return nil
}

// Resync implements cache.ReflectorStore; there is nothing to do.
func (t *table[T]) Resync() error { return nil }
