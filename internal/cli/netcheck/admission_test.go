// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

const annotatedNAD = `{kind: NetworkAttachmentDefinition, metadata: {name: lan, annotations: {k8s.v1.cni.cncf.io/%s: '%s'}}, spec: {config: '{"type":"macvlan"}'}}`

func TestRefusedProbePodLeavesItsSizesToTheLimitRange(t *testing.T) {
	server, api, o := newCluster(t, "{}")
	server.Apply(fmt.Sprintf(annotatedNAD, "resourceName", "a.io/vf"))
	server.Inject(kubetest.Fault{Verb: "create", Resource: "pods", Times: 1, Status: http.StatusForbidden})
	o.Nodes = []string{"n1"}
	o.Timeout = time.Millisecond
	if _, err := Run(t.Context(), api, o); err != nil {
		t.Fatal(err)
	}
	posts := slices.DeleteFunc(server.Requests(), func(r kubetest.Request) bool { return r.Verb != "create" || r.Resource != "pods" })
	if len(posts) != 2 {
		t.Fatalf("got %d attempts, want 2", len(posts))
	}
	for resource, kept := range map[string]bool{`"cpu"`: false, `"memory"`: false, `"a.io/vf"`: true} {
		if !strings.Contains(posts[0].Body, resource) || strings.Contains(posts[1].Body, resource) != kept {
			t.Errorf("want %s in the first pod, and in the second: %t\n%s\n%s", resource, kept, posts[0].Body, posts[1].Body)
		}
	}
}

func TestFirstOfTwoRefusalsIsReported(t *testing.T) {
	server, api, o := newCluster(t, "{}")
	server.Inject(kubetest.Fault{Verb: "create", Resource: "pods", Times: 1, Status: http.StatusUnprocessableEntity})
	server.Inject(kubetest.Fault{Verb: "create", Resource: "pods", Status: http.StatusForbidden})
	if _, err := Run(t.Context(), api, o); rest.Code(err) != http.StatusUnprocessableEntity {
		t.Errorf("got %v, want the first refusal", err)
	}
}

func TestOnlyNodesOfTheNADsSelectorAreProbed(t *testing.T) {
	for _, c := range []struct{ selector, named, want string }{
		{selector: "zone = a", want: "n4"},
		{selector: "fast", want: "n3"},
		{selector: "zone=a,fast=", want: "n1"}, // placement ignores it too
		{selector: "zone=a", named: "n2", want: "n2"},
	} {
		server, api, o := newCluster(t, "{}")
		server.Apply(fmt.Sprintf(annotatedNAD, "nodeSelector", c.selector))
		server.Apply(`{kind: Node, metadata: {name: n3, labels: {zone: b, fast: ""}}}`)
		server.Apply(`{kind: Node, metadata: {name: n4, labels: {zone: a}}}`)
		o.Nodes = strings.Fields(c.named)
		o.MaxNodes = 1
		run := &check{Options: o, api: api}
		if err := run.prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := run.members[0].Name; got != c.want {
			t.Errorf("%+v: got the node %s", c, got)
		}
	}
}
