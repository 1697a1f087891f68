// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
)

func TestStreamedListIsReadNoFasterThanItIsTrimmed(t *testing.T) {
	event := fmt.Sprintf(`{"type":"ADDED","object":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","annotations":{"a":%q}}}}`,
		strings.Repeat("x", 10_000))

	synctest.Test(t, func(t *testing.T) {
		s := &server{code: http.StatusOK, body: strings.Repeat(event, 300)}

		s.follow(t, 0, func(*corev1.Pod) *string {
			<-t.Context().Done()
			return nil
		})
		synctest.Wait()

		whole := int(s.sent.Load()) / len(event)
		assert.Positive(t, whole)
		assert.Less(t, whole, 10, "whole objects in memory")
	})
}
