// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/kube/client"
)

func TestStreamedListIsReadNoFasterThanItIsTrimmed(t *testing.T) {
	event := fmt.Sprintf(`{"type":"ADDED","object":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","annotations":{"a":%q}}}}`,
		strings.Repeat("x", 10_000))

	synctest.Test(t, func(t *testing.T) {
		s := &server{code: http.StatusOK, body: strings.Repeat(event, 300)}
		api, err := client.New(&clientrest.Config{Host: "http://127.0.0.1", Transport: s})
		require.NoError(t, err)
		c := New(api, Config[*corev1.Pod, string]{
			What:     "pods",
			Kind:     corev1.SchemeGroupVersion.WithKind("Pod"),
			Resource: "pods",
			Object:   &corev1.Pod{},
			List:     &corev1.PodList{},
			Trim: func(*corev1.Pod) *string {
				<-t.Context().Done()
				return nil
			},
		}, slog.New(slog.DiscardHandler))

		go c.Run(t.Context())
		synctest.Wait()

		whole := int(s.sent.Load()) / len(event)
		assert.Positive(t, whole)
		assert.Less(t, whole, 10, "whole objects in memory")
	})
}
