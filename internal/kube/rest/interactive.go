// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
)

// Events are core/v1 events.
func Events() Resource { return Resource{"event", []string{"api", "v1"}, "events"} }

// Namespaces are the namespaces.
func Namespaces() Resource { return Resource{"namespace", []string{"api", "v1"}, "namespaces"} }

// ConfigMaps are the ConfigMaps.
func ConfigMaps() Resource { return Resource{"ConfigMap", []string{"api", "v1"}, "configmaps"} }

// DaemonSets are the DaemonSets.
func DaemonSets() Resource {
	return Resource{"DaemonSet", []string{"apis", "apps", "v1"}, "daemonsets"}
}

// A Query selects objects of one resource. Empty strings match everything.
type Query struct {
	Resource       Resource
	Namespace      string
	Labels, Fields string // label and field selectors
}

func (q Query) values() url.Values {
	return url.Values{"labelSelector": {q.Labels}, "fieldSelector": {q.Fields}}
}

// Find lists the objects that match q.
func (c *Client) Find(ctx context.Context, q Query) ([]Object, error) {
	return c.list(ctx, q.Resource, q.Namespace, q.values())
}

// Snapshot is like Find, and also returns the resource version to pass to Watch.
func (c *Client) Snapshot(ctx context.Context, q Query) (objects []Object, version string, err error) {
	return c.listPages(ctx, q.Resource, q.Namespace, q.values())
}

// Watch calls changed for each change after version. It returns nil when the stream
// ends or version has expired; the caller must then take a new Snapshot. It requires
// a client from NewWithTransport.
func (c *Client) Watch(ctx context.Context, q Query, version string, changed func(o Object, deleted bool)) error {
	r := call{verb: "watch", object: q.Resource.name, path: q.Resource.path(q.Namespace), query: q.values()}
	r.query.Set("watch", "true")
	r.query.Set("resourceVersion", version)
	u, err := c.url(r)
	if err != nil {
		return c.failed(r, nil, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u, nil)
	if err != nil {
		return c.failed(r, nil, err)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return c.failed(r, nil, err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusGone {
		return nil
	}
	if res.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(res.Body, maxBody)) // the status code is enough
		return c.failed(r, status(res, body), nil)
	}
	var event struct {
		Type   string
		Object Object
	}
	for d := json.NewDecoder(res.Body); d.Decode(&event) == nil && event.Type != "ERROR"; {
		changed(event.Object, event.Type == "DELETED")
	}
	return nil
}

// CreatePod creates the pod encoded in body. It does not retry.
func (c *Client) CreatePod(ctx context.Context, namespace string, body []byte) error {
	return c.do(ctx, call{
		verb: "create", object: "pod in namespace " + namespace, method: http.MethodPost,
		path: Pods().path(namespace), contentType: "application/json", body: body, once: true,
	}, nil)
}

// DeletePod starts the graceful deletion of a pod.
func (c *Client) DeletePod(ctx context.Context, namespace, name string) error {
	return c.do(ctx, call{verb: "delete", object: "pod " + namespace + "/" + name, method: http.MethodDelete, path: Pods().path(namespace, name)}, nil)
}
