// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// serveClaims returns a store with the claims of the pods db-0 to db-599, which fill two pages.
func serveClaims(t *testing.T) (*kubetest.Server, *API) {
	t.Helper()
	server, api := serve(t)
	for i := range 600 {
		server.Apply(fmt.Sprintf("{kind: IPAMClaim, metadata: {namespace: large, name: db-%d.net1}}", i))
	}
	return server, api
}

func TestPodsThatStartTogetherShareAListOfClaims(t *testing.T) {
	const pods = 30
	server, api := serveClaims(t)
	held, release := context.WithCancel(t.Context())
	server.Inject(kubetest.Fault{Times: 1, Before: func() { <-held.Done() }})
	var searches sync.WaitGroup
	search := func(pod string) {
		searches.Go(func() {
			got, err := api.Claims(t.Context(), Reference{Namespace: "large", Name: pod})
			if len(got) != 1 || got[0].Name != pod+".net1" {
				t.Errorf("%s got %v, %v, want only its own claim", pod, got, err)
			}
		})
	}

	search("db-599")
	eventually.True(t, "the first list", func() bool { return server.Count("list", "") == 1 })
	for i := range pods {
		search(fmt.Sprint("db-", i))
	}
	eventually.True(t, "the others wait", func() bool {
		api.searches.mu.Lock()
		defer api.searches.mu.Unlock()
		return len(api.searches.waiting["large"]) == pods
	})
	if _, err := api.Claims(t.Context(), Reference{Namespace: "small", Name: "db-0"}); err != nil {
		t.Errorf("beside the slow list, another namespace got %v", err)
	}
	release()
	searches.Wait()

	if got := server.Count("list", ""); got != 5 {
		t.Errorf("got %d requests, want 5: two lists of two pages, and one for the other namespace", got)
	}
}

func TestPartOfAListOfClaimsIsDiscarded(t *testing.T) {
	server, api := serveClaims(t)

	server.Inject(kubetest.Fault{Skip: 1, Times: 1, Status: http.StatusGone})
	if got, err := api.Claims(t.Context(), Reference{Namespace: "large", Name: "db-0"}); got != nil || err == nil {
		t.Errorf("Claims returned %d claims and %v, want only an error", len(got), err)
	}

	server.Inject(kubetest.Fault{Skip: 1, Times: 1, Status: http.StatusGone})
	if got, err := api.AllClaims(t.Context()); got != nil || err == nil {
		t.Errorf("AllClaims returned %d claims and %v, want only an error", len(got), err)
	}
}

func TestLaterPodOfANamespaceGetsANewListOfClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &brokenServer{code: http.StatusOK, body: `{"kind":"IPAMClaimList","items":[]}`}
		api := apiOver(server)

		for _, pod := range []string{"db-0", "db-1"} {
			_, err := api.Claims(t.Context(), Reference{Namespace: "ns", Name: pod})
			require.NoError(t, err)
			synctest.Wait()
		}

		assert.Equal(t, int32(2), server.requests.Load())
	})
}
