// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/kube/rest"
)

// sizedObjects serves pages of blank objects with the given sizes. Its decoder yields their indexes.
type sizedObjects struct {
	sizes    []int
	limits   []int // of each request
	from, to int   // the last page
}

func (s *sizedObjects) RoundTrip(r *http.Request) (*http.Response, error) {
	limit, _ := strconv.Atoi(r.URL.Query().Get("limit"))
	s.limits = append(s.limits, limit)
	s.from, _ = strconv.Atoi(r.URL.Query().Get("continue"))
	s.to = min(s.from+limit, len(s.sizes))

	total := 0
	for _, size := range s.sizes[s.from:s.to] {
		total += size
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(make([]byte, total)))}, nil
}

func (s *sizedObjects) decode(_ []byte, page *rest.Page[int]) error {
	page.Kind = "PodList"
	for i := s.from; i < s.to; i++ {
		page.Items = append(page.Items, i)
	}
	if s.to < len(s.sizes) {
		page.Metadata.Continue = strconv.Itoa(s.to)
	}
	return nil
}

func TestPagesFollowTheSizeOfTheirObjects(t *testing.T) {
	small := slices.Repeat([]int{100}, 500)
	large := slices.Repeat([]int{72_000}, 500)
	for name, c := range map[string]struct {
		sizes  []int
		limits []int
		err    error
	}{
		"small objects":                     {sizes: slices.Concat(small, small), limits: []int{500, 500}},
		"large objects between small ones":  {sizes: slices.Concat(small, large, small), limits: []int{500, 500, 100, 100, 100, 100, 100, 100, 500}},
		"an object that exceeds every page": {sizes: []int{33 << 20}, limits: []int{500, 100, 20, 4, 1}, err: rest.ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			server := &sizedObjects{sizes: c.sizes}
			api := rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, server)

			seen := 0
			_, err := rest.EachDecoded(t.Context(), api, rest.Query{Resource: rest.Pods()}, server.decode, func(index int) {
				require.Equal(t, seen, index, "the next object")
				seen++
			})

			require.ErrorIs(t, err, c.err)
			assert.Equal(t, c.limits, server.limits)
			assert.Equal(t, c.err == nil, seen == len(c.sizes), "whether the list is complete")
		})
	}
}
