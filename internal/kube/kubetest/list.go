// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// A page is the response to a list request.
type page struct {
	runtime.TypeMeta

	metadata metav1.ListMeta
	items    []map[string]any
}

// A remainder is what a list has left to send, as it was at the first page. Its continue token is its index in
// Server.remainders.
type remainder struct {
	version int
	items   []map[string]any
}

// StreamLists sets whether a watch can begin with a list. Kubernetes 1.33 refuses that by default.
func (s *Server) StreamLists(stream bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unstreamed = !stream
}

// ListOnlyFromCache sets whether the server fails each list that must be current, as one does that has lost etcd.
// The real one takes up to a minute for that.
func (s *Server) ListOnlyFromCache(only bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lacksEtcd = only
}

// list returns one page. The lock is held.
func (s *Server) list(req Request, query url.Values) (int, any) {
	if s.lacksEtcd && query.Get("resourceVersion") == "" {
		return statusObject(http.StatusGatewayTimeout, "etcd does not answer")
	}

	left := remainder{version: s.version}
	if token, err := strconv.Atoi(query.Get("continue")); err == nil {
		left = s.remainders[token]
	} else {
		left.items = s.selectedObjects(req, s.parseSelector(query))
	}
	if left.version < s.forgotten {
		return statusObject(http.StatusGone, "the continue token is too old")
	}

	p := page{
		APIVersion: apiVersion(req.Resource), Kind: kind(req.Resource) + "List",
		metadata: metav1.ListMeta{ResourceVersion: strconv.Itoa(left.version)},
		items:    left.items,
	}
	limit, _ := strconv.Atoi(query.Get("limit"))     // 0 if there is none
	fromCache := query.Get("resourceVersion") == "0" // the API server then ignores the limit
	if limit > 0 && limit < len(left.items) && !fromCache {
		p.items = left.items[:limit]
		p.metadata.Continue = strconv.Itoa(len(s.remainders))
		s.remainders = append(s.remainders, remainder{left.version, left.items[limit:]})
	}
	return http.StatusOK, p
}

// selectedObjects returns the objects that a list or a watch asks for, in the order of their keys in etcd.
// The lock is held.
func (s *Server) selectedObjects(req Request, by selector) []map[string]any {
	found := map[string]map[string]any{}
	for k, o := range s.objects {
		if req.covers(k) && by.matches(o) {
			found[k.namespace+"/"+k.name] = o
		}
	}

	all := make([]map[string]any, 0, len(found))
	for _, name := range slices.Sorted(maps.Keys(found)) {
		all = append(all, found[name])
	}
	return all
}

func (r Request) covers(k key) bool {
	return k.resource == r.Resource && (r.Namespace == "" || k.namespace == r.Namespace)
}

func (s *Server) parseSelector(query url.Values) selector {
	by, err := newSelector(query.Get("labelSelector"), query.Get("fieldSelector"))
	if err != nil {
		s.tb.Errorf("list with %v: %v", query, err)
	}
	return by
}
