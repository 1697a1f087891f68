// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"fmt"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

// claimListTimeout bounds one list of claims.
const claimListTimeout = 3 * requestTimeout

// AllClaims returns the claims of all namespaces.
func (a *API) AllClaims(ctx context.Context) (claims []Claim, _ error) {
	if err := a.eachClaim(ctx, metav1.NamespaceAll, func(c Claim) { claims = append(claims, c) }); err != nil {
		return nil, err
	}
	return claims, nil
}

// Claims implements Store. The API server cannot select by a prefix of the name, so this lists the namespace, which
// can have thousands of claims. Each namespace has at most one list at a time. The callers that arrive during it
// share the next one, so each sees the claims that existed at its call.
func (a *API) Claims(ctx context.Context, workload Reference) ([]Claim, error) {
	search := &claimSearch{workload: workload.Name, done: make(chan struct{})}
	if first := a.searches.add(workload.Namespace, search); first {
		go a.serveSearches(context.WithoutCancel(ctx), workload.Namespace)
	}

	select {
	case <-search.done:
		return search.found, search.err
	case <-ctx.Done():
		return nil, fmt.Errorf("list the IPAMClaims of namespace %s: %w", workload.Namespace, context.Cause(ctx))
	}
}

// serveSearches lists a namespace until no search waits for it.
func (a *API) serveSearches(ctx context.Context, namespace string) {
	for batch := a.searches.take(namespace); len(batch) > 0; batch = a.searches.take(namespace) {
		err := a.eachClaim(ctx, namespace, func(c Claim) {
			for _, search := range batch {
				if c.namedAfter(search.workload) {
					search.found = append(search.found, c)
				}
			}
		})

		for _, search := range batch {
			if err != nil {
				search.found, search.err = nil, err
			}
			close(search.done)
		}
	}
}

func (a *API) eachClaim(ctx context.Context, namespace string, visit func(Claim)) error {
	ctx, cancel := context.WithTimeout(ctx, claimListTimeout)
	defer cancel()
	_, err := rest.Each(ctx, a.client, rest.Query{Resource: ClaimResource(), Namespace: namespace}, func(c Claim) {
		c.ManagedFields = nil // an update without them keeps them
		visit(c)
	})
	return translate(rest.Request{Resource: ClaimResource()}, err)
}

// namedAfter holds for all claims that an agent or ipam-extensions creates for a pod or a VM.
func (c Claim) namedAfter(workload string) bool { return strings.HasPrefix(c.Name, workload+".") }

// A claimSearch is one call of Claims.
type claimSearch struct {
	workload string

	done  chan struct{} // closed when the fields below are set
	found []Claim
	err   error
}

// claimSearches holds the searches that wait for the next list of their namespace.
type claimSearches struct {
	mu      sync.Mutex
	waiting map[string][]*claimSearch // has a key for each namespace that is being served
}

// add queues a search, and reports whether the caller must start to serve its namespace.
func (s *claimSearches) add(namespace string, search *claimSearch) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	others, served := s.waiting[namespace]
	s.waiting[namespace] = append(others, search)
	return !served
}

// take removes the waiting searches. If there are none, the caller must stop serving the namespace.
func (s *claimSearches) take(namespace string) []*claimSearch {
	s.mu.Lock()
	defer s.mu.Unlock()
	batch := s.waiting[namespace]
	if len(batch) == 0 {
		delete(s.waiting, namespace)
	} else {
		s.waiting[namespace] = nil
	}
	return batch
}
