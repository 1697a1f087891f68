// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The README's first step on a cluster needs no Weft there, writes nothing, and prints the README's lines.
func TestReadmeDoctorBesideMultus(t *testing.T) {
	args, lines := readmeDoctor(t)
	cmd := exec.CommandContext(t.Context(), lab.Program(t, "weft"), args...)
	cmd.Env = []string{"KUBECONFIG=" + readOnlyKubeconfig(t, multusCluster(t))}
	out, err := cmd.CombinedOutput()
	t.Logf("weft %s\n%s", strings.Join(args, " "), out)
	if code := cmd.ProcessState.ExitCode(); code != 1 {
		t.Errorf("got exit code %d, want 1 for the duplicate address: %v", code, err)
	}
	unread := strings.Join(strings.Fields(string(out)), " ")
	for _, line := range lines {
		pattern := regexp.MustCompile(` ?… ?`).ReplaceAllString(regexp.QuoteMeta(strings.Join(strings.Fields(line), " ")), ".*?")
		at := regexp.MustCompile(pattern).FindStringIndex(unread)
		if at == nil {
			t.Fatalf("the README shows a line that doctor does not print in that order: %s", line)
		}
		unread = unread[at[1]:]
	}
}

// readmeDoctor returns the arguments of the README's doctor command and its output, in which "…" is any text.
func readmeDoctor(t *testing.T) (args, lines []string) {
	t.Helper()
	shown := strings.Split(strings.TrimSpace(manual.Code(t, "../README.md", "$ bin/weft doctor")), "\n")
	if len(shown) == 1 {
		t.Fatalf("the README shows no output of doctor: %q", shown)
	}
	return manual.Args(strings.TrimPrefix(shown[0], "$ ")), shown[1:]
}

// multusCluster starts an API server with the objects of a cluster that runs Multus. The shared one has Weft's CRDs.
func multusCluster(t *testing.T) *lab.ControlPlane {
	t.Helper()
	cp, err := lab.StartControlPlane(t.Context(), lab.OptionsFromEnv())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cp.Stop(); err != nil {
			t.Error(err)
		}
	})
	const objects = "--filename=testdata/multus-cluster.yaml"
	for _, args := range [][]string{
		{"create", "--filename=../../../deploy/crd-network-attachment-definitions.yaml"}, // Multus installs it too
		{"wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"},
		{"wait", "--for=create", "--timeout=60s", "namespace/default"},
		{"create", objects},
		{"apply", "--server-side", "--force-conflicts", "--subresource=status", "--selector=status=set", objects},
	} {
		if _, err := cp.Kubectl(t.Context(), "", args...); err != nil {
			t.Fatal(err)
		}
	}
	return cp
}

// readOnlyKubeconfig returns a kubeconfig with the administrator's permissions, which fails the test on any
// request that could change the cluster.
func readOnlyKubeconfig(t *testing.T, cp *lab.ControlPlane) string {
	t.Helper()
	// The API server answers this request without storing anything.
	const accessReview = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
	target, errURL := url.Parse(cp.Config().Host)
	transport, errTransport := rest.TransportFor(cp.Config())
	if err := errors.Join(errURL, errTransport); err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = transport
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.URL.Path != accessReview {
			t.Errorf("got the request %s %s, want only reads", r.Method, r.URL)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)

	config := clientcmdapi.NewConfig()
	config.Clusters["lab"] = &clientcmdapi.Cluster{Server: server.URL}
	config.Contexts["lab"] = &clientcmdapi.Context{Cluster: "lab"}
	config.CurrentContext = "lab"
	file := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*config, file); err != nil {
		t.Fatal(err)
	}
	return file
}
