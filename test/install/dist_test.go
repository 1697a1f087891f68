// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/v2/loader"

	"github.com/weftnet/weft/test/manual"
)

// shell runs a script in dir and returns its output.
func shell(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("run %s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// wantDemo checks the output of the demo followed by that of "weft --version".
func wantDemo(t *testing.T, out, versionPrefix string) {
	t.Helper()
	for _, want := range []string{"arrived in", "Taken down: no interface", versionPrefix + shell(t, ".", "git rev-parse --short=12 HEAD")} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

// Other platforms take many minutes to compile. make e2e-install builds the default ones.
func TestDist(t *testing.T) {
	const image = "registry.example:5000/weft:7"
	dir := t.TempDir()
	shell(t, "../..", `make dist BIN="$OUT/bin" DIST="$OUT" VERSION=v1.2.3 IMAGE_NAME=`+image+" PLATFORMS=linux/"+runtime.GOARCH, "OUT="+dir)
	if out := shell(t, dir, "rm -r bin; sha256sum -c checksums.txt"); strings.Count(out, ": OK") != 4 {
		t.Errorf("want checksums of the archive, image, chart and install.yaml:\n%s", out)
	}
	wantDemo(t, shell(t, dir, `tar -xzf $NAME.tar.gz; cd $NAME
		ls CHANGELOG.md LICENSE cni/macvlan licenses/k8s.io/client-go/LICENSE licenses/github.com/containernetworking/plugins/LICENSE
		./weft sandbox run -f examples/demo; ./kubectl-weft --version`, "NAME=weft_1.2.3_linux_"+runtime.GOARCH), "v1.2.3+")

	want, got := kustomized(t, ""), objects{}
	for list, name := range map[string]string{"initContainers": "install", "containers": "agent"} {
		at(t, want[agentKey], "spec", "template", "spec", list, name).(object)["image"] = image
	}
	got.addAll(t, "install.yaml", []byte(strings.ReplaceAll(text(t, dir+"/install.yaml"), "\n---", "\n\n---")))
	if d := diff(want, got); d != "" {
		t.Errorf("objects (-deploy/ +install.yaml):\n%s", d)
	}

	chart, err := loader.Load(dir + "/weft-1.2.3.tgz")
	if err != nil {
		t.Fatal(err)
	}
	if v := chart.Values["image"].(object); chart.Metadata.Version != "1.2.3" || v["repository"].(string)+":7" != image || v["tag"] != "" {
		t.Errorf("the chart has version %s and image %v", chart.Metadata.Version, v)
	}
	if tag := chart.Metadata.Annotations["weftnet.github.io/image-tag"]; tag != "7" {
		t.Errorf("Chart.yaml names the image tag %q, want 7", tag)
	}
	shell(t, dir, "tar -xzf weft-1.2.3.tgz; diff -r weft weft_1.2.3_linux_"+runtime.GOARCH+"/deploy/helm/weft")
	for _, owner := range []string{"Weft", "go", "k8s.io/client-go@.*", "github.com/containernetworking/plugins@.*"} {
		shell(t, dir, `grep -aq "^===== $OWNER: LICENSE =====" weft_1.2.3_image.tar`, "OWNER="+owner)
	}
	contents := shell(t, "../..", `go run -trimpath ./build/image -check "$OUT/weft_1.2.3_image.tar"`, "OUT="+dir)
	for _, name := range at(t, chart.Values, "referencePlugins", "names").([]any) {
		if !strings.Contains(contents, " "+name.(string)+",") {
			t.Errorf("the chart installs %s, but the image has only %s", name, contents)
		}
	}
}

// The sandbox guide's "go install" steps work on a clone of the last commit.
func TestGoInstall(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	steps := "\n" + manual.Code(t, "guides/sandbox.md", "go install")
	gopath := t.TempDir()
	out := shell(t, t.TempDir(), `git clone "file://$ROOT" weft && cd weft`+steps+"\nweft --version\nls $GOPATH/bin/cni/macvlan",
		"ROOT="+root, "GOPATH="+gopath, "GOBIN=", "GOMODCACHE="+shell(t, ".", "go env GOMODCACHE"),
		"GOFLAGS=-trimpath", // shares the Makefile's build cache
		"PATH="+gopath+"/bin:"+os.Getenv("PATH"))
	wantDemo(t, out, "")
}
