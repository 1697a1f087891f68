// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/selection"

	"github.com/weftnet/weft/internal/operator/cache"
)

// An anchor is a label that a pod must have for a selector to match. Without a key it fits every pod.
type anchor struct {
	key, value string
	anyValue   bool
}

// selectorIndex finds the Services that may select a pod, without visiting the others. Each Service is
// filed under the one of its requirements that the fewest others are filed under.
type selectorIndex struct {
	mu         sync.Mutex
	namespaces map[string]map[anchor]map[string]*cache.Service // the last key is the name
}

func newSelectorIndex() *selectorIndex {
	return &selectorIndex{namespaces: map[string]map[anchor]map[string]*cache.Service{}}
}

// anchors returns the alternatives for filing a Service: for each requirement that needs a label, the
// labels that satisfy it.
func anchors(s *cache.Service) (alternatives [][]anchor) {
	requirements, _ := s.Binding.Selector.Requirements()
	for _, r := range requirements {
		var all []anchor
		switch r.Operator() {
		case selection.NotEquals, selection.NotIn, selection.DoesNotExist:
			continue
		case selection.Equals, selection.DoubleEquals, selection.In:
			for _, value := range r.ValuesUnsorted() {
				all = append(all, anchor{key: r.Key(), value: value})
			}
		case selection.Exists, selection.GreaterThan, selection.LessThan:
			all = []anchor{{key: r.Key(), anyValue: true}}
		}
		alternatives = append(alternatives, all)
	}
	if alternatives == nil {
		return [][]anchor{{{}}}
	}
	return alternatives
}

// replace applies the change of a Service. Either side may be nil.
func (si *selectorIndex) replace(old, now *cache.Service) {
	si.mu.Lock()
	defer si.mu.Unlock()
	if old != nil && old.Binding != nil {
		si.remove(old)
	}
	if now != nil && now.Binding != nil {
		si.add(now)
	}
}

func (si *selectorIndex) remove(s *cache.Service) {
	filed := si.namespaces[s.Namespace]
	for _, a := range slices.Concat(anchors(s)...) {
		delete(filed[a], s.Name)
		if len(filed[a]) == 0 {
			delete(filed, a)
		}
	}
	if len(filed) == 0 {
		delete(si.namespaces, s.Namespace)
	}
}

func (si *selectorIndex) add(s *cache.Service) {
	filed := si.namespaces[s.Namespace]
	if filed == nil {
		filed = map[anchor]map[string]*cache.Service{}
		si.namespaces[s.Namespace] = filed
	}
	others := func(all []anchor) (n int) {
		for _, a := range all {
			n += len(filed[a])
		}
		return n
	}
	for _, a := range slices.MinFunc(anchors(s), func(a, b []anchor) int { return others(a) - others(b) }) {
		if filed[a] == nil {
			filed[a] = map[string]*cache.Service{}
		}
		filed[a][s.Name] = s
	}
}

// has reports whether a namespace has any Service.
func (si *selectorIndex) has(namespace string) bool {
	si.mu.Lock()
	defer si.mu.Unlock()
	return si.namespaces[namespace] != nil
}

// candidates returns at least the Services that select the pod.
func (si *selectorIndex) candidates(pod *cache.Pod) []*cache.Service {
	si.mu.Lock()
	defer si.mu.Unlock()
	filed := si.namespaces[pod.Namespace]
	found := slices.Collect(maps.Values(filed[anchor{}]))
	for key, value := range pod.Labels {
		found = slices.AppendSeq(found, maps.Values(filed[anchor{key: key, value: value}]))
		found = slices.AppendSeq(found, maps.Values(filed[anchor{key: key, anyValue: true}]))
	}
	return found
}
