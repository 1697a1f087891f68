// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package client

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// contact counts requests and records the time of the last response.
type contact struct {
	lastSeen atomic.Int64 // UnixNano, 0 = never
	refused  atomic.Bool  // the last response was a 401

	mu       sync.Mutex
	requests map[string]uint64
}

func (c *contact) touch() { c.lastSeen.Store(time.Now().UnixNano()) }

func (c *contact) count(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests[what]++
}

// counter is a RoundTripper that updates contact.
type counter struct {
	next    http.RoundTripper
	contact *contact
}

// RoundTrip implements http.RoundTripper.
func (c *counter) RoundTrip(r *http.Request) (*http.Response, error) {
	c.contact.count(describe(r))
	res, err := c.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if res.StatusCode < http.StatusInternalServerError { // a 5xx may come from a load balancer
		c.contact.touch()
		c.contact.refused.Store(res.StatusCode == http.StatusUnauthorized)
		res.Body = &trackedBody{res.Body, c.contact}
	}
	return res, nil
}

// WrappedRoundTripper lets client-go find what it wraps, to close idle connections.
func (c *counter) WrappedRoundTripper() http.RoundTripper { return c.next }

// trackedBody updates the last contact whenever data arrives.
type trackedBody struct {
	io.ReadCloser
	contact *contact
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.contact.touch()
	}
	return n, err
}

// resourceOf returns a request's resource, such as "pods/status", and whether the request names one object.
func resourceOf(r *http.Request) (resource string, named bool) {
	segments := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	for i, s := range segments { // the server URL may have a path prefix
		if s == "api" && len(segments) > i+2 {
			segments = segments[i+2:]
			break
		}
		if s == "apis" && len(segments) > i+3 {
			segments = segments[i+3:]
			break
		}
	}
	if segments[0] == "namespaces" && len(segments) > 2 {
		segments = segments[2:]
	}
	resource = segments[0]
	if len(segments) > 2 {
		resource += "/" + segments[2]
	}
	return resource, len(segments) > 1
}

// describe returns a request's verb and resource, such as "patch pods/status".
func describe(r *http.Request) string {
	resource, named := resourceOf(r)
	verb := "other"
	switch r.Method {
	case http.MethodGet:
		switch {
		case r.URL.Query().Get("watch") != "":
			verb = "watch"
		case named:
			verb = "get"
		default:
			verb = "list"
		}
	case http.MethodPost:
		verb = "create"
	case http.MethodPatch:
		verb = "patch"
	}
	return verb + " " + resource
}
