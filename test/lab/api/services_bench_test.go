// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab"
)

// BenchmarkServices grows one namespace to 1,000 and then 10,000 pods, with a Service for each 20. At
// both sizes it counts the writes of a restart, of idling and of a readiness change, and times that
// change beside kube-controller-manager's for an ordinary Service with the same pods.
func BenchmarkServices(b *testing.B) {
	const podsPerService, changes = 20, 50
	r := newServicesRig(b)
	r.must(lab.Cluster(b).StartEndpointSlices(b.Context()))
	r.createTwin("twin", "app-0")
	subject := r.pod("app-0", "subject", "10.1.255.1", "True")
	b.Cleanup(func() { // one request for all pods would time out
		everyNode(10000, func(i int) {
			r.kube.CoreV1().Pods(r.ns).Delete(context0(), fmt.Sprint("pod-", i), metav1.DeleteOptions{})
		})
	})
	for b.Loop() {
		have := 0
		for _, pods := range []int{1000, 10000} {
			everyNode(pods-have, func(i int) {
				i += have
				app := fmt.Sprint("app-", i/podsPerService)
				r.pod(app, fmt.Sprint("pod-", i), fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250), "True")
				if i%podsPerService == 0 {
					r.create(r.service(app))
				}
			})
			have = pods
			report := func(value float64, unit string) { b.ReportMetric(value, fmt.Sprint(unit, "@", pods)) }

			o := operate(b, "--enable-services", "--leader-election=false")
			o.ready()
			r.settle(b)
			report(float64(o.anonymous())/1024, "first-RssAnon-MiB")
			o.end(syscall.SIGTERM)
			before := r.sliceWrites()
			o = operate(b, "--enable-services", "--leader-election=false")
			o.ready()
			pause(b, 10*time.Second)
			report(r.sliceWrites()-before, "steady-writes")

			before = r.sliceWrites()
			took := r.timeReadiness(subject, changes, func(int) {})
			report((r.sliceWrites()-before)/(2*changes), "writes-per-change") // both controllers write
			reportReadiness(took, report)
			report(float64(o.anonymous())/1024, "RssAnon-MiB")
			o.end(syscall.SIGTERM)
		}
	}
}

// BenchmarkReadinessToEndpoint times a pod's readiness changes beside kube-controller-manager's, while
// another namespace has 1,000 Services for each controller. Before each change, that namespace does
// nothing, edits 30 pods that no Service selects, or changes the readiness of a pod in 100 Services.
func BenchmarkReadinessToEndpoint(b *testing.B) {
	const changes, services, selecting, edits = 50, 1000, 100, 30
	r := newServicesRig(b)
	r.must(lab.Cluster(b).StartEndpointSlices(b.Context()))
	r.create(r.service("app-0"))
	r.createTwin("twin", "app-0")
	subject := r.pod("app-0", "subject", "10.1.0.1", "True")

	neighbour := &servicesRig{r.operatorWorld, lab.Namespace(b)}
	neighbour.network("10.1.0.0/16")
	popular := neighbour.pod("popular", "popular", "10.1.0.2", "True")
	everyNode(edits, func(i int) { neighbour.pod("other", fmt.Sprint("pod-", i), fmt.Sprint("10.1.1.", 1+i), "True") })
	everyNode(services, func(i int) {
		app := fmt.Sprint("app-", i)
		s := neighbour.service(app)
		if i < selecting {
			app = "popular"
		}
		s.Annotations[serviceSelector] = "app=" + app
		neighbour.create(s)
		neighbour.createTwin(fmt.Sprint("twin-", i), app)
	})
	operate(b, "--enable-services", "--leader-election=false").ready()

	edit := func(change int) {
		everyNode(edits, func(i int) {
			_, err := r.kube.CoreV1().Pods(neighbour.ns).Patch(b.Context(), fmt.Sprint("pod-", i), types.MergePatchType,
				fmt.Appendf(nil, `{"metadata": {"labels": {"change": "%d"}}}`, change), metav1.PatchOptions{})
			r.must(err)
		})
	}
	flip := func(change int) { popular = neighbour.setStatus(popular, corev1.PodRunning, flipped(change)) }
	for b.Loop() {
		for name, before := range map[string]func(int){"quiet": func(int) {}, "edits": edit, "writes": flip} {
			r.settle(b)
			reportReadiness(r.timeReadiness(subject, changes, before), func(value float64, unit string) { b.ReportMetric(value, name+"-"+unit) })
		}
	}
}

// createTwin creates an ordinary Service for the pods of an app.
func (r *servicesRig) createTwin(name, app string) {
	twin := r.service(name)
	twin.Annotations = nil
	twin.Spec.Selector = map[string]string{"app": app}
	r.create(twin)
}

// settle waits until no controller writes EndpointSlices.
func (r *servicesRig) settle(b *testing.B) {
	b.Helper()
	for last := -1.0; last != r.sliceWrites(); pause(b, 5*time.Second) {
		last = r.sliceWrites()
	}
}

func flipped(change int) corev1.ConditionStatus {
	return []corev1.ConditionStatus{"False", "True"}[change%2]
}

func reportReadiness(took map[string][]time.Duration, report func(value float64, unit string)) {
	for service, controller := range map[string]string{"app-0": "weft", "twin": "kube"} {
		times := slices.Sorted(slices.Values(took[service]))
		for _, percentile := range []int{50, 90} {
			report(float64(times[len(times)*percentile/100].Microseconds())/1000, fmt.Sprintf("%s-p%d-ms", controller, percentile))
		}
	}
}

// sliceWrites returns the API server's count of requests that write EndpointSlices.
func (r *servicesRig) sliceWrites() (sum float64) {
	r.t.Helper()
	text, err := r.kube.CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(r.t.Context())
	r.must(err)
	for line := range strings.Lines(string(text)) {
		write := strings.Contains(line, `verb="POST"`) || strings.Contains(line, `verb="PUT"`) || strings.Contains(line, `verb="DELETE"`)
		if write && strings.HasPrefix(line, "apiserver_request_total{") && strings.Contains(line, `resource="endpointslices"`) {
			n, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
			r.must(err)
			sum += n
		}
	}
	return sum
}

// timeReadiness flips a ready pod's readiness an even number of times, and returns how long each
// Service's slice took to follow.
func (r *servicesRig) timeReadiness(pod *corev1.Pod, changes int, before func(change int)) map[string][]time.Duration {
	r.t.Helper()
	options := metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + " in (app-0,twin)"}
	list, err := r.kube.DiscoveryV1().EndpointSlices(r.ns).List(r.t.Context(), options)
	r.must(err)
	options.ResourceVersion = list.ResourceVersion
	watcher, err := r.kube.DiscoveryV1().EndpointSlices(r.ns).Watch(r.t.Context(), options)
	r.must(err)
	defer watcher.Stop()
	took := map[string][]time.Duration{}
	for i := range changes {
		before(i)
		began := time.Now()
		pod = r.setStatus(pod, corev1.PodRunning, flipped(i))
		for len(took["app-0"]) == i || len(took["twin"]) == i {
			slice, ok := (<-watcher.ResultChan()).Object.(*discoveryv1.EndpointSlice)
			if !ok {
				r.t.Fatal("the watch ended")
			}
			service := slice.Labels[discoveryv1.LabelServiceName]
			took[service] = append(took[service], time.Since(began))
		}
	}
	return took
}
