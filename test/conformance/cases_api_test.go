// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/kube/kubetest"
	. "github.com/weftnet/weft/test/conformance"
)

// apiFailures covers API server errors: code 11 if temporary, code 7 if permanent. A failed status
// write always has code 11.
func apiFailures() []testCase {
	const pods, nads = "pods", "network-attachment-definitions"
	fault := func(variant, do string, f kubetest.Fault, s step) testCase {
		s.do = do
		s.verb = "ADD"
		s.act = func(r *Rig) { r.API.Inject(f) }
		conf := ""
		if s.timesOut {
			conf = `"timeout":"4s"`
		}
		return testCase{
			number: "API", variant: variant, only: Kubeconfig, networks: new("neta"), conf: conf, steps: []step{s},
			multus: map[string]string{
				"429 once": "does not try again", "500 once": "the same, within 2.5 s", "503 once": "the same, within 2.5 s",
				"503": "gives up after 2.5 s", "hangs": "gives up after 2.5 s", "403 for the status": "an error without rollback",
				"404 for the status": "tolerates it",
			}[variant],
		}
	}

	refused := func(code cnierr.Code, words ...string) step {
		return step{code: code, words: words, calls: []string{}, timesOut: code == cnierr.TryLater}
	}
	undone := func(code cnierr.Code, words ...string) step {
		return step{code: code, words: words, calls: []string{ok1, "pb ADD net1", "pb DEL net1", "pa DEL eth0"}, event: "FailedAddInterface", again: true}
	}
	made := step{calls: []string{ok1, "pb ADD net1"}, again: true}
	get := func(resource string, status int) kubetest.Fault {
		return kubetest.Fault{Verb: "get", Resource: resource, Status: status}
	}
	once := func(f kubetest.Fault) kubetest.Fault { f.Times = 1; return f }

	return []testCase{
		fault("401", "get pods returns 401", get(pods, 401), refused(cnierr.Config, "pod default/pod-a", "401")),
		fault("403", "get pods returns 403", get(pods, 403), refused(cnierr.Config, "pod default/pod-a", "403")),
		fault("403 for NADs", "get network-attachment-definitions returns 403", get(nads, 403), withEvent(refused(cnierr.Config, "NetworkAttachmentDefinition default/neta", "403"))),
		fault("no CRD", "get network-attachment-definitions returns 404 without a Status body", kubetest.Fault{Verb: "get", Resource: nads, Status: 404, Plain: true},
			withEvent(refused(cnierr.Config, "NetworkAttachmentDefinition default/neta", "404"))),
		fault("429 once", "get pods returns 429 once, Retry-After 1", once(kubetest.Fault{Verb: "get", Resource: pods, Status: 429, RetryAfter: 1}), made),
		fault("429", "get pods returns 429", get(pods, 429), refused(cnierr.TryLater, "pod default/pod-a", "429")),
		fault("500 once", "get pods returns 500 once", once(get(pods, 500)), made),
		fault("503 once", "get pods returns 503 once", once(get(pods, 503)), made),
		fault("503", "get pods returns 503", get(pods, 503), refused(cnierr.TryLater, "pod default/pod-a", "503")),
		fault("hangs", "get pods is never answered", kubetest.Fault{Verb: "get", Resource: pods, Hang: true}, refused(cnierr.TryLater, "pod default/pod-a", "timed out")),
		fault("hangs for NADs", "get network-attachment-definitions is never answered", kubetest.Fault{Verb: "get", Resource: nads, Hang: true},
			refused(cnierr.TryLater, "NetworkAttachmentDefinition default/neta", "timed out")),
		fault("redirect", "get pods returns a redirect", kubetest.Fault{Verb: "get", Resource: pods, Redirect: "http://127.0.0.1:1/"}, refused(cnierr.Config, "pod default/pod-a", "redirect")),
		fault("dropped once", "the connection is closed without an answer, once", once(kubetest.Fault{Verb: "get", Resource: pods, Drop: true}), made),
		fault("truncated", "get pods returns a truncated body", kubetest.Fault{Verb: "get", Resource: pods, Truncate: true}, refused(cnierr.TryLater, "pod default/pod-a")),
		fault("garbage", "get pods returns invalid JSON", kubetest.Fault{Verb: "get", Resource: pods, Body: "<html>"}, refused(cnierr.TryLater, "pod default/pod-a")),
		fault("403 for the status", "patch pods/status returns 403", kubetest.Fault{Verb: "patch", Resource: pods, Status: 403}, undone(cnierr.TryLater, "annotation "+StatusAnnotation, "403")),
		fault("404 for the status", "the pod is gone when its status is written", kubetest.Fault{Verb: "patch", Resource: pods, Status: 404}, undone(cnierr.TryLater, "annotation "+StatusAnnotation, "404")),
		fault("status dropped", "the answer to the first patch of pods/status is lost", once(kubetest.Fault{Verb: "patch", Resource: pods, DropAfter: true}), made),
		stopped(),
	}
}

func stopped() testCase {
	return testCase{number: "API", variant: "refuses connections", multus: "gives up after 2.5 s", only: Kubeconfig, networks: new("neta"), conf: `"timeout":"2s"`, steps: []step{{
		do:       "the API server stops",
		act:      func(r *Rig) { r.API.Stop() },
		verb:     "ADD",
		code:     cnierr.TryLater,
		words:    []string{"pod default/pod-a", "connection refused"},
		calls:    []string{},
		timesOut: true,
	}}}
}
