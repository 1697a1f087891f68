// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package kubelettest provides a fake kubelet. Like the real plugin watcher, it registers drivers
// whose sockets appear in its directory and calls them over gRPC.
//
// The scenarios in test/lab use a real kubelet.
package kubelettest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/weftnet/weft/internal/eventually"
)

// Kubelet is a running fake kubelet.
type Kubelet struct {
	t   testing.TB
	dir string

	mu     sync.Mutex
	known  map[string]sockets     // by driver
	seen   map[string]os.FileInfo // registration sockets already handled
	refuse string
}

type sockets struct{ registration, endpoint string }

const pollInterval = 2 * time.Millisecond

// Start runs a kubelet until the test ends.
func Start(t testing.TB) *Kubelet {
	t.Helper()
	dir, err := os.MkdirTemp("", "kubelet") //nolint:usetesting // socket paths are limited to 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	const mode = 0o700
	if err := os.Mkdir(filepath.Join(dir, "plugins_registry"), mode); err != nil {
		t.Fatal(err)
	}
	k := &Kubelet{t: t, dir: dir, known: map[string]sockets{}, seen: map[string]os.FileInfo{}}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { k.watch(ctx) })
	t.Cleanup(func() {
		cancel()
		done.Wait()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return k
}

// Dir returns the kubelet directory.
func (k *Kubelet) Dir() string { return k.dir }

// Refuse rejects future registrations with the given text. "" accepts them again.
func (k *Kubelet) Refuse(text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.refuse = text
}

// Restart registers all drivers again, like a restarted kubelet.
func (k *Kubelet) Restart() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.known)
	clear(k.seen)
}

// Drivers returns the sorted names of registered drivers whose sockets exist.
func (k *Kubelet) Drivers() (names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, s := range k.known {
		if _, err := os.Lstat(s.registration); err == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (k *Kubelet) watch(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		entries, _ := os.ReadDir(filepath.Join(k.dir, "plugins_registry"))
		for _, e := range entries {
			k.register(ctx, filepath.Join(k.dir, "plugins_registry", e.Name()))
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (k *Kubelet) register(ctx context.Context, path string) {
	info, err := os.Lstat(path)
	if err != nil {
		return
	}

	k.mu.Lock()
	old := k.seen[path]
	refuse := k.refuse
	k.mu.Unlock()
	if old != nil && os.SameFile(old, info) && old.ModTime().Equal(info.ModTime()) {
		return
	}

	const limit = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := dial(path)
	if err != nil {
		return
	}
	defer conn.Close()

	client := registerapi.NewRegistrationClient(conn)
	plugin, err := client.GetInfo(ctx, &registerapi.InfoRequest{})
	if err != nil {
		return // retried on the next poll
	}
	status := &registerapi.RegistrationStatus{PluginRegistered: refuse == "", Error: refuse}
	_, err = client.NotifyRegistrationStatus(ctx, status)
	if err != nil && refuse == "" {
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen[path] = info
	if refuse == "" {
		k.known[plugin.Name] = sockets{registration: path, endpoint: plugin.Endpoint}
	}
}

func dial(path string) (*grpc.ClientConn, error) {
	return grpc.NewClient("unix://"+path, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		}))
}

// WaitFor waits until exactly these drivers are registered.
func (k *Kubelet) WaitFor(drivers ...string) {
	k.t.Helper()
	slices.Sort(drivers)
	eventually.NoError(k.t, "driver registration", func() error {
		if got := k.Drivers(); !slices.Equal(got, drivers) {
			return fmt.Errorf("got %v, want %v", got, drivers)
		}
		return nil
	})
}

// Prepare calls NodePrepareResources of a registered driver, with the kubelet's deadline in ctx.
func (k *Kubelet) Prepare(ctx context.Context, driver string, claims ...*drapb.Claim) (map[string]*drapb.NodePrepareResourceResponse, error) {
	var claimed map[string]*drapb.NodePrepareResourceResponse
	err := k.call(driver, func(c drapb.DRAPluginClient) error {
		answer, err := c.NodePrepareResources(ctx, &drapb.NodePrepareResourcesRequest{Claims: claims})
		claimed = answer.GetClaims()
		return err
	})
	return claimed, err
}

// Unprepare calls NodeUnprepareResources of a registered driver.
func (k *Kubelet) Unprepare(ctx context.Context, driver string, claims ...*drapb.Claim) (map[string]*drapb.NodeUnprepareResourceResponse, error) {
	var claimed map[string]*drapb.NodeUnprepareResourceResponse
	err := k.call(driver, func(c drapb.DRAPluginClient) error {
		answer, err := c.NodeUnprepareResources(ctx, &drapb.NodeUnprepareResourcesRequest{Claims: claims})
		claimed = answer.GetClaims()
		return err
	})
	return claimed, err
}

func (k *Kubelet) call(driver string, f func(drapb.DRAPluginClient) error) error {
	k.mu.Lock()
	endpoint := k.known[driver].endpoint
	k.mu.Unlock()
	conn, err := dial(endpoint)
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(drapb.NewDRAPluginClient(conn))
}
