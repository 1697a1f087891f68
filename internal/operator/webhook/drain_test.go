// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestOnlyAStoppingReplicaClosesItsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var drain Drain
		running, terminate := context.WithCancel(t.Context())
		serving := drain.After(running)
		connection := func() string {
			w := httptest.NewRecorder()
			drain.Handler(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodPost, Path, nil))
			return w.Header().Get("Connection")
		}

		time.Sleep(time.Hour)
		assert.Empty(t, connection(), "before the signal")

		terminate()
		signaled := time.Now()
		synctest.Wait()
		assert.Equal(t, "close", connection(), "after the signal")

		<-serving.Done()
		assert.Equal(t, 2*time.Second, time.Since(signaled), "how long it goes on serving")
	})
}
