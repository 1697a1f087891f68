// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/wake"
)

func TestPagesAreTrimmedAsTheyArrive(t *testing.T) {
	trimmed := make(chan struct{}, 3)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		page, _ := strconv.Atoi(q.Get("continue"))
		if q.Has("sendInitialEvents") {
			http.Error(w, "this server cannot stream lists", http.StatusBadRequest)
			return
		} else if q.Has("watch") {
			<-r.Context().Done()
			return
		}
		if r.URL.Path != "/api/v1/namespaces/x/pods" || q.Get("limit") != "1" || q.Get("resourceVersion") != "" || len(trimmed) != page {
			t.Errorf("got %s after %d trimmed pods, want a page of namespace x after %d", r.URL, len(trimmed), page)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind":"PodList","apiVersion":"v1","metadata":{"resourceVersion":"5","continue":%q},"items":[{"metadata":{"name":"p%d"}}]}`, []string{"1", "2", ""}[page], page)
	}))
	t.Cleanup(server.Close)
	api, err := client.New(&clientrest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	c := New(api, Config[*corev1.Pod, string]{
		What: "pods", Kind: corev1.SchemeGroupVersion.WithKind("Pod"), Resource: "pods", Object: &corev1.Pod{}, List: &corev1.PodList{},
		Namespace: "x", Page: 1, Trim: func(p *corev1.Pod) *string { trimmed <- struct{}{}; return new(p.Name) },
	}, slog.New(slog.DiscardHandler))
	go c.Run(t.Context())
	eventually.True(t, "all three pods", func() bool { return len(c.All()) == 3 })
}

// pagedPods returns a server with the pods a, b and c, and a cache of their names that reads one per page.
func pagedPods(t *testing.T) (*kubetest.Server, *Cache[*corev1.Pod, string]) {
	t.Helper()
	server := kubetest.New(t)
	server.StreamLists(false)
	for _, name := range []string{"a", "b", "c"} {
		server.Apply("{kind: Pod, metadata: {name: " + name + "}}")
	}

	api, err := client.New(&clientrest.Config{Host: server.URL()})
	if err != nil {
		t.Fatal(err)
	}
	return server, New(api, Config[*corev1.Pod, string]{
		What: "pods", Kind: corev1.SchemeGroupVersion.WithKind("Pod"), Resource: "pods", Object: &corev1.Pod{}, List: &corev1.PodList{},
		Page: 1, Trim: func(p *corev1.Pod) *string { return new(p.Name) },
	}, slog.New(slog.DiscardHandler))
}

func TestFailedPageNeverEndsAList(t *testing.T) {
	for name, fault := range map[string]kubetest.Fault{
		"expired":      {Status: http.StatusGone},
		"throttled":    {Status: http.StatusTooManyRequests},
		"server error": {Status: http.StatusInternalServerError},
		"truncated":    {Truncate: true},
		"timeout":      {Hang: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, c := pagedPods(t)
			fault.Verb, fault.Skip, fault.Times = "list", 1, 1
			server.Inject(fault)
			c.Timing.List = time.Second

			go c.Run(t.Context())
			eventually.True(t, "the first list", func() bool { return wake.Closed(c.Synced()) })

			if got := len(c.All()); got != 3 {
				t.Errorf("the synced cache has %d pods, want 3", got)
			}
		})
	}
}
