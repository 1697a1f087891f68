// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// nobody is the user of .ci/as-user.
const nobody = 65534

// terminal is a shell on the lab's network, with kubectl, Helm and the administrator's kubeconfig. It keeps
// CHART and PATH from one script to the next.
type terminal struct {
	t    *testing.T
	cp   *lab.ControlPlane
	home string
	as   []string // the command that changes the user, if any
}

const profile = `export HOME=%s
export XDG_RUNTIME_DIR=$HOME KUBECONFIG=$HOME/kubeconfig SSL_CERT_FILE=$HOME/ca.crt
. ~/variables
trap 'declare -p CHART PATH >~/variables' EXIT
`

func newTerminal(t *testing.T, nodes int, apiServerArgs ...string) *terminal {
	t.Helper()
	cp := startCluster(t, nodes, apiServerArgs...)
	term := &terminal{t: t, cp: cp, home: userDir(t)}
	kubeconfig, err := os.ReadFile(cp.Kubeconfig)
	check(t, err)
	term.write("kubeconfig", bytes.ReplaceAll(kubeconfig, []byte(cp.Config().Host), []byte(cp.InsideURL())))
	term.write("ca.crt", cp.Config().CAData)
	term.write("variables", []byte("CHART= PATH=$HOME:$PATH"))
	helm, err := cp.HelmProgram(t.Context())
	check(t, err)
	term.addProgram("helm", helm)
	term.addProgram("kubectl", cp.KubectlProgram()[0])
	return term
}

// userDir returns a temporary directory that belongs to the ordinary user.
func userDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	check(t, os.Chmod(filepath.Dir(dir), 0o755))
	check(t, os.Chown(dir, nobody, nobody))
	return dir
}

func (term *terminal) write(name string, content []byte) {
	path := filepath.Join(term.home, name)
	check(term.t, os.WriteFile(path, content, 0o700))
	check(term.t, os.Chown(path, nobody, nobody))
}

// addProgram makes a copy, because the original may be in root's home.
func (term *terminal) addProgram(name, original string) {
	content, err := os.ReadFile(original)
	check(term.t, err)
	term.write(name, content)
}

// attempt runs a script until its first failure, and returns what it wrote to stdout and stderr.
func (term *terminal) attempt(script string) (string, error) {
	ctx, cancel := context.WithTimeout(term.t.Context(), 3*limit)
	defer cancel()
	args := slices.Concat(term.as, []string{"bash", "-e", "-o", "pipefail", "-c", fmt.Sprintf(profile, lab.Quote(term.home)) + script})
	var out strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = time.Second
	if err := term.cp.StartOnNetwork(cmd); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("%s: %w\n%s", script, err, &out)
	}
	return out.String(), nil
}

// run runs a script that must succeed.
func (term *terminal) run(script string) string {
	term.t.Helper()
	term.t.Log("$", strings.TrimSpace(script))
	out, err := term.attempt(script)
	if err != nil {
		state, _ := term.attempt("kubectl get pods -A -o wide; kubectl get events -A --field-selector type=Warning")
		term.t.Fatalf("%v\n%s", err, state)
	}
	return out
}

func (term *terminal) wantOutput(script, want string) {
	term.t.Helper()
	if out := term.run(script); !strings.Contains(out, want) {
		term.t.Errorf("want %q in:\n%s", want, out)
	}
}

// await repeats a script until it succeeds.
func (term *terminal) await(script string) {
	term.t.Helper()
	eventually.Within(term.t, limit, "a command to succeed", func() error {
		_, err := term.attempt(script)
		return err
	})
}

func (term *terminal) apply(manifest string) {
	term.t.Helper()
	_, err := term.cp.Kubectl(term.t.Context(), manifest, "apply", "--filename=-")
	check(term.t, err)
}
