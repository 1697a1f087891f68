// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
)

// manualRig is the cluster of a reader of the manual: two nodes with Services and DNS, the busybox
// image and no Weft.
type manualRig struct {
	*rig
	sh lab.Shell
}

// newManualRig gives the nodes' data links the name that the page uses.
func newManualRig(t *testing.T, link string) *manualRig {
	t.Helper()
	uses(t, twoNodes)
	r := newReaderRig(t)
	r.routeServices()
	for _, node := range r.cp.Nodes() {
		r.renameLink(node, "data", link)
	}
	r.uninstallAtEnd()
	return r
}

// newReaderRig works with any number of nodes, and gives the API server no route to Services. Call uninstallAtEnd.
func newReaderRig(t *testing.T) *manualRig {
	t.Helper()
	r := &manualRig{rig: newRig(t)}
	r.sh = lab.NewShell(t, r.ns)
	r.withoutManifests()
	r.withServices()
	r.pullBusybox()
	return r
}

// uninstallAtEnd replaces the reader's release with the manifests that other scenarios expect.
func (r *manualRig) uninstallAtEnd() {
	t := r.t
	t.Cleanup(func() {
		if t.Failed() { // before the pods are replaced
			t.Log(r.sh.Run(r.ctx(), "kubectl get pods -A; kubectl get events; kubectl logs -n kube-system -l app.kubernetes.io/name=weft --all-containers --tail=30"))
		}
		const script = `kubectl delete statefulsets,deployments,services,pods --all --cascade=foreground
			helm uninstall weft -n kube-system --ignore-not-found --wait
			kubectl delete crd addressleases.weftnet.github.io --ignore-not-found`
		if _, err := r.sh.Run(r.ctx(), script); err != nil {
			t.Error(err)
		}
		r.reinstall()
	})
}

// routeServices lets the API server reach webhooks through the first node's kube-proxy. The masquerade
// brings the replies of other nodes' pods back through it.
func (r *manualRig) routeServices() {
	r.t.Helper()
	family := lab.Families[0]
	protocol := map[lab.Family]string{lab.IPv4: "ip", lab.IPv6: "ip6"}[family]
	masquerade := fmt.Sprintf("table %s lab { chain post { type nat hook postrouting priority 100; %[1]s saddr %s ct status dnat masquerade; }; }",
		protocol, family.Management)
	apply := func(route, nft string) {
		_, err := r.node.Exec(r.ctx(), "nft", nft)
		if err == nil {
			err = r.cp.Script(r.ctx(), fmt.Sprintf("ip route %s %s via %s", route, family.Services, r.node.Address))
		}
		if err != nil {
			r.t.Error(err)
		}
	}
	apply("add", masquerade)
	r.t.Cleanup(func() { apply("delete", "delete table "+protocol+" lab") })
}

// pullBusybox gives the nodes the lab's busybox under the name that the manual uses.
func (r *rig) pullBusybox() {
	r.t.Helper()
	busybox, err := image.Busybox()
	if err != nil {
		r.t.Fatal(err)
	}
	busybox.Name = "docker.io/library/busybox:1.37"
	r.load(busybox)
}

func (r *rig) load(i image.Image) {
	r.t.Helper()
	archive := filepath.Join(r.t.TempDir(), path.Base(i.Name)+".tar")
	if err := image.Write(archive, i); err != nil {
		r.t.Fatal(err)
	}
	if err := r.cp.LoadImage(r.t.Context(), archive); err != nil {
		r.t.Fatal(err)
	}
}

func (r *manualRig) attempt(script string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*r.timeout)
	defer cancel()
	return r.sh.Run(ctx, script)
}

// run runs a script once. It must succeed.
func (r *manualRig) run(script string) string {
	r.t.Helper()
	out, err := r.attempt(script)
	if err != nil {
		r.t.Fatal(err)
	}
	r.step("%s\n%s", script, out)
	return out
}

// prints repeats a script until its output has the lines of want, in which "…" is any text. Spacing and
// the exit code do not matter.
func (r *manualRig) prints(script, want string) {
	r.t.Helper()
	r.wait(script, func() error {
		out, _ := r.attempt(script)
		got := regexp.MustCompile(` +`).ReplaceAllString(out, " ")
		for line := range strings.Lines(want) {
			pattern := regexp.MustCompile(` ?… ?`).ReplaceAllString(regexp.QuoteMeta(strings.Join(strings.Fields(line), " ")), ".*")
			if !regexp.MustCompile(`(?m)^ ?` + pattern + ` ?$`).MatchString(got) {
				return fmt.Errorf("want the line %q in:\n%s", line, out)
			}
		}
		r.step("%s\n%s", script, out)
		return nil
	})
}

// openEcho opens a TCP connection between two pods. It returns a check that the same connection still carries data.
func (r *manualRig) openEcho(client, server, address string) (stillOpen func()) {
	r.t.Helper()
	const detached = " </dev/null >/dev/null 2>&1 &"
	echoed := "kubectl exec " + client + " -- cat /tmp/echoed"
	r.exec(server, "sh", "-c", "nc -ll -p 7 -e cat"+detached)
	r.prints("kubectl exec "+client+" -- sh -c 'echo hello | nc "+address+" 7'", "hello")
	r.exec(client, "sh", "-c", "echo before >/tmp/sent; (tail -f /tmp/sent | nc "+address+" 7 >/tmp/echoed)"+detached)
	r.prints(echoed, "before")
	return func() {
		r.t.Helper()
		r.exec(client, "sh", "-c", "echo after >>/tmp/sent")
		r.prints(echoed, "before\nafter")
	}
}
