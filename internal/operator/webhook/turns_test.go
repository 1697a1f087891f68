// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sync/semaphore"
	ctrlwebhook "sigs.k8s.io/controller-runtime/pkg/webhook"
)

func TestOnlyLargeRequestsWaitForEachOther(t *testing.T) {
	server := takingTurns{ctrlwebhook.NewServer(ctrlwebhook.Options{}), semaphore.NewWeighted(largeRequests)}
	status := func(ctx context.Context, path string, size int) int {
		answer := httptest.NewRecorder()
		server.WebhookMux().ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodPost, path, strings.NewReader(strings.Repeat("x", size))))
		return answer.Code
	}
	impatient, giveUp := context.WithCancel(t.Context())
	server.Register("/other", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Register("/largest", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		assert.Equal(t, http.StatusOK, status(t.Context(), "/other", smallRequest))
		assert.False(t, server.room.TryAcquire(1), "there is room for another large request")

		giveUp()
		assert.Equal(t, http.StatusServiceUnavailable, status(impatient, "/other", smallRequest+1))
	}))

	assert.Equal(t, http.StatusOK, status(t.Context(), "/largest", 2*largeRequests))
	assert.Equal(t, http.StatusOK, status(t.Context(), "/other", largeRequests), "the room was not given back")
}
