// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientfeatures "k8s.io/client-go/features"
	featuretesting "k8s.io/client-go/features/testing"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/test/lab"
)

// The test lists events, because the API server has no cache of them, and so reads each page from etcd.
func TestListStartsAgainAfterEtcdIsCompacted(t *testing.T) {
	featuretesting.SetFeatureDuringTest(t, clientfeatures.WatchListClient, false)
	cp := lab.Cluster(t)
	namespace := lab.Namespace(t)
	create := func(name string) (version string) {
		event := &corev1.Event{Name: name, InvolvedObject: corev1.ObjectReference{Namespace: namespace}}
		event, err := kubernetes.NewForConfigOrDie(cp.Config()).CoreV1().Events(namespace).Create(t.Context(), event, metav1.CreateOptions{})
		if err != nil {
			t.Error(err)
		}
		return event.ResourceVersion
	}
	for _, name := range []string{"a", "b", "c"} {
		create(name)
	}
	compact := sync.OnceFunc(func() {
		if err := cp.Compact(t.Context(), create("d")); err != nil {
			t.Error(err)
		}
	})

	api, err := client.New(cp.Config())
	if err != nil {
		t.Fatal(err)
	}
	var listed atomic.Int64
	var events *watch.Cache[*corev1.Event, string]
	events = watch.New(api, watch.Config[*corev1.Event, string]{
		What:      "events",
		Kind:      corev1.SchemeGroupVersion.WithKind("Event"),
		Resource:  "events",
		Object:    &corev1.Event{},
		List:      &corev1.EventList{},
		Namespace: namespace,
		Page:      1,
		Trim: func(e *corev1.Event) *string {
			compact() // between the first two pages
			return &e.Name
		},
		Listed: func() { listed.CompareAndSwap(0, int64(len(events.All()))) },
	}, slog.New(slog.DiscardHandler))
	go events.Run(t.Context())
	inTime(t, "the first list", events.SyncError)

	if got := listed.Load(); got != 4 {
		t.Errorf("the first list has %d events, want all 4", got)
	}
}
