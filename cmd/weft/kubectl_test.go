// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func annotatedPod(namespace, name, network string) string {
	return fmt.Sprintf("{kind: Pod, metadata: {namespace: %s, name: %s, annotations: {k8s.v1.cni.cncf.io/networks: %s}}}", namespace, name, network)
}

func expectOutput(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	var out strings.Builder
	if got := run(t.Context(), args, &out, &out); got != code || !strings.Contains(out.String(), want) {
		t.Errorf("weft %q = %d, %q; want %d, %q", args, got, &out, code, want)
	}
}

func TestExecCredentials(t *testing.T) {
	server := kubetest.New(t, kubetest.WithTLS(), kubetest.WithToken("from-plugin"))
	server.Apply(annotatedPod("default", "web", "lan"))
	kubeconfig := func(command string, args ...string) string {
		return "--kubeconfig=" + server.Kubeconfig(func(_, user map[string]any) {
			clear(user)
			user["exec"] = map[string]any{"apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never", "command": command, "args": args}
		})
	}
	const credential = `{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{"token":"from-plugin"}}`
	expectOutput(t, 0, "pod/web", "get", "pods", "-oname", kubeconfig("echo", credential))

	calls := filepath.Join(t.TempDir(), "calls")
	expectOutput(t, 1, "getting credentials", "get", "pods", kubeconfig("sh", "-c", "echo >>"+calls+"; exit 1"))
	if b, err := os.ReadFile(calls); len(b) != 1 {
		t.Errorf("the failing plugin ran %d times, want 1 (%v)", len(b), err)
	}
}

func TestKubeconfigListContextAndProxy(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(annotatedPod("shop", "cart", "lan"))
	server.Apply(annotatedPod("default", "web", "lan"))
	var proxied atomic.Bool
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) { proxied.Store(true) }})
	defer proxy.Close()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a": "contexts: [{name: shop, context: {cluster: c, namespace: shop}}]",
		"b": fmt.Sprintf("clusters: [{name: c, cluster: {server: %q, proxy-url: %q}}]", server.URL(), proxy.URL),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(clientcmd.RecommendedConfigPathEnvVar, dir+"/a:"+dir+"/b")
	expectOutput(t, 0, "pod/cart", "get", "pods", "-oname", "--context=shop")
	expectOutput(t, 0, "pod/web", "get", "pods", "-oname", "--context=shop", "-n", "default")
	expectOutput(t, 1, "Pod shop/cart", "explain", "pod", "cart", "--context=shop")
	expectOutput(t, 0, "shop\n", "__complete", "get", "pods", "--context", "")
	expectOutput(t, 2, "typo", "get", "pods", "--context=typo")
	if !proxied.Load() {
		t.Error("proxy-url was not used")
	}
}

func TestWatch(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(annotatedPod("default", "a", "lan"))

	args := []string{"get", "pods", "-w", "--kubeconfig", server.Kubeconfig(nil)}
	ctx, cancel := context.WithTimeout(t.Context(), eventually.Timeout)
	defer cancel()
	r, w := io.Pipe()
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, args, w, io.Discard)
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	next := func(want string) {
		t.Helper()
		if !lines.Scan() || !strings.Contains(lines.Text(), want) {
			t.Fatalf("next line = %q, want %q", lines.Text(), want)
		}
	}

	next("NAMESPACE")
	next("default/lan")

	server.Apply(annotatedPod("default", "a-longer-name", "red"))
	next("default/red")
	server.Delete("pods", "default", "a")
	next("pod/a deleted")
	if n := server.Count("list", "pods"); n != 1 {
		t.Errorf("listed pods %d times, want 1", n)
	}

	server.Compact()
	server.Apply(annotatedPod("default", "a-longer-name", "blue"))
	next("default/blue")

	cancel()
	if got := <-code; got != 0 {
		t.Errorf("exit code after interrupt = %d, want 0", got)
	}

	server.Inject(kubetest.Fault{Verb: "watch", Status: 403})
	expectOutput(t, 1, "watch pods", args...)
}
