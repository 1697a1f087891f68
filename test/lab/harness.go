// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	ossignal "os/signal"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab/box"
)

// nodesVariable overrides the node count of tests that use nodes.
const nodesVariable = "NODES"

// OptionsFromEnv selects versions by K8S_VERSION and CONTAINERD_VERSION and reports progress on stderr.
func OptionsFromEnv() Options {
	return Options{Kubernetes: os.Getenv("K8S_VERSION"), Containerd: os.Getenv("CONTAINERD_VERSION"), Progress: os.Stderr}
}

// shared is the test binary's cluster.
var shared atomic.Pointer[ControlPlane]

// Main implements TestMain for tests that share a cluster with the given number of nodes. With zero
// nodes it starts only etcd and the API server. It keeps the logs of a failed run, prints their
// location, and does not return.
func Main(m *testing.M, nodes int) {
	box.Init()
	if InMachine() {
		os.Exit(mainInMachine(m))
	}
	os.Exit(mainStatus(m, nodes))
}

func mainStatus(m *testing.M, nodes int) int {
	ctx, stop := ossignal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if n, err := strconv.Atoi(os.Getenv(nodesVariable)); err == nil && nodes > 0 {
		nodes = max(n, 1)
	}
	cp, err := Up(ctx, OptionsFromEnv(), nodes)
	if err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		return 1
	}
	shared.Store(cp)
	finished := context.AfterFunc(ctx, func() { // on a signal, do not wait for the running test
		cp.StopKeepingLogs() // the next lab removes any leftovers
		os.Exit(1)
	})
	status := m.Run()
	finished()
	end := cp.Stop
	if status != 0 {
		end = cp.StopKeepingLogs
	}
	if err := end(); err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		return cmp.Or(status, 1)
	}
	return status
}

// Up starts a control plane and the given number of nodes.
func Up(ctx context.Context, o Options, nodes int) (*ControlPlane, error) {
	o.Controllers = o.Controllers || nodes > 0
	cp, err := StartControlPlane(ctx, o)
	if err != nil {
		return nil, err
	}
	for range nodes {
		start := time.Now()
		n, err := cp.StartNode(ctx)
		if err != nil {
			return nil, errors.Join(err, cp.StopKeepingLogs())
		}
		fmt.Fprintf(cp.options.Progress, "lab: node %s is ready after %.1f s\n", n.Name, time.Since(start).Seconds())
	}
	return cp, nil
}

// Cluster returns the cluster that Main started.
func Cluster(tb testing.TB) *ControlPlane {
	tb.Helper()
	cp := shared.Load()
	if cp == nil {
		tb.Fatal("no cluster: TestMain does not call lab.Main")
	}
	return cp
}

// Namespace creates a namespace and deletes it when the test ends. Cleanup waits for the deletion to
// finish, except without controllers, where the namespace stays Terminating.
func Namespace(tb testing.TB) string {
	tb.Helper()
	cp := Cluster(tb)
	client, err := kubernetes.NewForConfig(cp.Config())
	if err != nil {
		tb.Fatal(err)
	}
	namespaces := client.CoreV1().Namespaces()
	ns := &corev1.Namespace{Name: namespaceName(tb.Name())}
	if _, err := namespaces.Create(tb.Context(), ns, metav1.CreateOptions{}); err != nil {
		tb.Fatal(err)
	}

	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(tb.Context()), readyTimeout)
		defer cancel()
		now := metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}
		if err := client.CoreV1().Pods(ns.Name).DeleteCollection(ctx, now, metav1.ListOptions{}); err != nil {
			tb.Errorf("delete the pods of namespace %s: %v", ns.Name, err)
		}
		if err := namespaces.Delete(ctx, ns.Name, now); err != nil {
			tb.Errorf("delete namespace %s: %v", ns.Name, err)
		}
		if !cp.options.Controllers {
			return
		}
		if err := poll(ctx, func() error { return gone(namespaces.Get(ctx, ns.Name, metav1.GetOptions{})) }); err != nil {
			tb.Errorf("wait for the deletion of namespace %s: %v", ns.Name, err)
		}
	})

	if cp.options.Controllers {
		waitForAccount(tb, client, ns.Name)
	}
	return ns.Name
}

// waitForAccount waits for a namespace's default service account, without which the API server refuses pods.
func waitForAccount(tb testing.TB, client kubernetes.Interface, namespace string) {
	tb.Helper()
	eventually.Within(tb, readyTimeout, "the default service account of "+namespace, func() error {
		_, err := client.CoreV1().ServiceAccounts(namespace).Get(tb.Context(), "default", metav1.GetOptions{})
		return err
	})
}

// namespaceName derives a valid, unique namespace name from a test name.
func namespaceName(test string) string {
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(test), "-"), "-")
	random := make([]byte, 3)
	rand.Read(random)
	return name[:min(len(name), 50)] + "-" + hex.EncodeToString(random)
}
