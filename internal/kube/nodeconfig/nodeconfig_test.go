// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/nodeconfig"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const resource = v2alpha1.NodeConfigResource

// config returns a node configuration with the given number of dummy devices.
func config(node string, generation, count int) string {
	return fmt.Sprintf(`
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata: {name: %s, uid: uid-%s, generation: %d}
spec: {deviceManagerConfigs: {dummy: {enabled: true, count: %d}}, future: {a: 1}}
`, node, node, generation, count)
}

// follower is a running Follower with its notifications and log.
type follower struct {
	*nodeconfig.Follower
	t       *testing.T
	changed chan string

	mu  sync.Mutex
	log bytes.Buffer
}

// Write takes the log.
func (f *follower) Write(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(b)
}

func (f *follower) logged(text string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Count(f.log.String(), text)
}

func start(t *testing.T, server *kubetest.Server) *follower {
	t.Helper()
	return startWith(t, server, 5*time.Second)
}

// startWith is start with a response timeout.
func startWith(t *testing.T, server *kubetest.Server, answer time.Duration) *follower {
	t.Helper()
	f := &follower{t: t, changed: make(chan string, 100)}
	api, err := client.New(&clientrest.Config{Host: server.URL()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	f.Follower = nodeconfig.New(nodeconfig.Config{
		Node: "n1",
		API:  api,
		Log:  slog.New(slog.NewTextHandler(f, &slog.HandlerOptions{Level: slog.LevelInfo})),
		Changed: func(c *v2alpha1.CiliumNetworkDriverNodeConfig) {
			if c == nil {
				f.changed <- "none"
				return
			}
			f.changed <- fmt.Sprintf("%s of generation %d has %d", c.Name, c.Generation, c.Spec.DeviceManagerConfigs.Dummy.Count)
		},
	})
	f.ShortenWaits(answer)

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := f.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { stop(); <-ended })
	return f
}

// next waits for a notification.
func (f *follower) next(want string) {
	f.t.Helper()
	select {
	case got := <-f.changed:
		if got != want {
			f.t.Fatalf("got update %q, want %q", got, want)
		}
	case <-time.After(20 * time.Second):
		f.t.Fatalf("no update %q; log:\n%s", want, f.log.String())
	}
}

// quiet asserts that no notification is pending.
func (f *follower) quiet() {
	f.t.Helper()
	select {
	case got := <-f.changed:
		f.t.Fatalf("got update %q, want none", got)
	default:
	}
}

func TestFollow(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(config("n2", 1, 9))
	f := start(t, server)
	f.next("none")
	eventually.True(t, "a watch", func() bool { return server.Watches(resource) == 1 })
	server.Apply(config("n1", 1, 3))
	f.next("n1 of generation 1 has 3")
	server.Apply(config("n2", 2, 8))
	server.Apply(config("n1", 2, 5))
	f.next("n1 of generation 2 has 5")
	if got, known := f.Current(); !known || got.Name != "n1" || f.SyncError() != nil {
		t.Errorf("current: %v, %v; behind: %v", got, known, f.SyncError())
	}
	server.Delete(resource, "", "n1")
	f.next("none")
	server.EndWatches()
	server.Apply(config("n1", 1, 1))
	f.next("n1 of generation 1 has 1")
	server.Compact() // forces a new list
	server.Apply(config("n1", 2, 2))
	f.next("n1 of generation 2 has 2")
	f.quiet()
	if n := f.logged("WARN"); n > 2 { // two watches were cut off at once
		t.Errorf("%d warnings:\n%s", n, f.log.String())
	}
}

// Other nodes' objects are ignored even if the server ignores the selector.
func TestOtherNodes(t *testing.T) {
	server := kubetest.New(t)
	server.Inject(kubetest.Fault{Verb: "watch", Resource: resource, Times: 1, Status: 422}) // forces a list
	server.Inject(kubetest.Fault{Verb: "list", Resource: resource, Times: 1, Body: `{"apiVersion":"cilium.io/v2alpha1","kind":"CiliumNetworkDriverNodeConfigList",
		"metadata":{"resourceVersion":"1"},"items":[{"metadata":{"name":"n2"},"spec":{}},{"metadata":{"name":"n1","generation":4},"spec":{"deviceManagerConfigs":{"dummy":{"count":7}}}}]}`})
	f := start(t, server)
	f.next("n1 of generation 4 has 7")
}

// A missing CRD means no configuration. It causes no warning and is picked up once installed.
func TestCRDAddedAndRemoved(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(config("n1", 1, 3))
	server.Withhold(resource, true)
	f := start(t, server)
	f.next("none")
	eventually.True(t, "repeated list requests", func() bool { return server.Count("list", resource) > 5 })
	if f.SyncError() != nil || f.logged("waiting for a CRD") != 1 || f.logged("WARN") != 0 {
		t.Errorf("behind: %v; log:\n%s", f.SyncError(), f.log.String())
	}
	server.Withhold(resource, false)
	f.next("n1 of generation 1 has 3")
	eventually.True(t, "a watch", func() bool { return server.Watches(resource) == 1 })
	server.Withhold(resource, true)
	server.EndWatches()
	f.next("none")
	f.quiet()
}

// A single 404, as from a starting server, keeps the configuration.
func TestOneNotServedIsNotBelieved(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(config("n1", 1, 3))
	f := start(t, server)
	f.next("n1 of generation 1 has 3")
	eventually.True(t, "a watch", func() bool { return server.Watches(resource) == 1 })
	server.Inject(kubetest.Fault{Verb: "watch", Resource: resource, Times: 1, Status: 404, Plain: true})
	lists := server.Count("list", resource)
	server.EndWatches()
	eventually.True(t, "another list", func() bool { return server.Count("list", resource) > lists && server.Watches(resource) == 1 })
	f.quiet()
}

// The last known configuration survives an outage.
func TestServerUnavailable(t *testing.T) {
	for name, fault := range map[string]kubetest.Fault{
		"refuses":           {Resource: resource, Status: 403},
		"is overloaded":     {Resource: resource, Status: 429, RetryAfter: 1},
		"breaks":            {Resource: resource, Status: 503},
		"answers nothing":   {Resource: resource, Hang: true},
		"drops connections": {Resource: resource, Drop: true},
		"answers garbage":   {Resource: resource, Body: "<html>"},
		"cuts answers off":  {Resource: resource, Verb: "list", Truncate: true},
		"does not watch":    {Resource: resource, Verb: "watch", Status: 403},
	} {
		t.Run(name, func(t *testing.T) {
			server := kubetest.New(t)
			server.Apply(config("n1", 1, 3))
			f := startWith(t, server, 200*time.Millisecond)
			f.next("n1 of generation 1 has 3")
			eventually.True(t, "a watch", func() bool { return server.Watches(resource) == 1 })

			if fault.Verb == "list" {
				server.Inject(kubetest.Fault{Verb: "watch", Resource: resource, Status: 422}) // streams no lists
			}
			server.Inject(fault)
			server.Compact() // forces a new list
			n := server.Count("", resource)
			eventually.True(t, "more tries and a warning", func() bool { return server.Count("", resource) > n+3 && f.logged("WARN") > 0 })
			f.quiet()

			server.Heal()
			server.Apply(config("n1", 2, 5))
			f.next("n1 of generation 2 has 5")
			eventually.True(t, "the watch to recover", func() bool { return f.SyncError() == nil })
			if n := f.logged("WARN"); n == 0 || n > 6 {
				t.Errorf("%d warnings:\n%s", n, f.log.String())
			}
		})
	}

	t.Run("is gone", func(t *testing.T) {
		server := kubetest.New(t)
		server.Apply(config("n1", 1, 3))
		f := start(t, server)
		f.next("n1 of generation 1 has 3")
		server.Stop()
		eventually.True(t, "an error", func() bool { return f.SyncError() != nil })
		server.Apply(config("n1", 2, 5))
		f.quiet()
		server.Start()
		f.next("n1 of generation 2 has 5")
	})
}
