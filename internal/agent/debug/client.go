// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"

	"golang.org/x/sys/unix"
)

// ErrNoAgent means that the socket is missing or nothing listens on it.
var ErrNoAgent = errors.New("no agent is listening")

// Client queries one agent. Its errors wrap ErrNoAgent or fs.ErrPermission where those apply.
type Client struct {
	path string
	http *http.Client
}

// NewClient returns a client for the socket at path. It connects on first use.
func NewClient(path string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	// The socket is local, so use no proxy and follow no redirects.
	return &Client{path: path, http: &http.Client{
		Transport:     &http.Transport{DialContext: dial, DisableCompression: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func (c *Client) String() string { return "agent at " + c.path }

// Node returns the agent's state.
func (c *Client) Node(ctx context.Context) (*NodeAnswer, error) {
	var a NodeAnswer
	return &a, c.get(ctx, "/v1/node", nil, &a, &a.Head)
}

// Pods lists pods. An empty namespace or name matches all.
func (c *Client) Pods(ctx context.Context, namespace, name string) (*PodsAnswer, error) {
	var a PodsAnswer
	return &a, c.get(ctx, "/v1/pods", url.Values{"namespace": {namespace}, "name": {name}}, &a, &a.Head)
}

// Networks lists the NADs in namespace, or in all namespaces if it is empty.
func (c *Client) Networks(ctx context.Context, namespace string) (*NetworksAnswer, error) {
	var a NetworksAnswer
	return &a, c.get(ctx, "/v1/networks", url.Values{"namespace": {namespace}}, &a, &a.Head)
}

// Explain returns a pod's plan. The error wraps ErrNoPod if the pod is not on the agent's node.
func (c *Client) Explain(ctx context.Context, namespace, name string) (*PlanAnswer, error) {
	body, err := json.Marshal(explainRequest{Namespace: namespace, Name: name})
	if err != nil {
		return nil, fmt.Errorf("query %s: %w", c, err)
	}
	var a PlanAnswer
	return &a, c.do(ctx, http.MethodPost, "/v1/explain", body, &a, &a.Head)
}

func (c *Client) get(ctx context.Context, path string, query url.Values, out any, head *Head) error {
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return c.do(ctx, http.MethodGet, path, nil, out, head)
}

func (c *Client) do(ctx context.Context, method, path string, body []byte, out any, head *Head) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://weft-agent"+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("query %s: %w", c, err)
	}
	res, err := c.http.Do(req)
	if err != nil {
		if cause, ok := errors.AsType[*url.Error](err); ok {
			err = cause.Err // drop the placeholder URL
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
			return fmt.Errorf("query %s: %w: %w", c, ErrNoAgent, err)
		}
		return fmt.Errorf("query %s: %w", c, err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, MaxAnswer+1))
	switch {
	case err != nil:
		return fmt.Errorf("query %s: read response: %w", c, err)
	case len(b) > MaxAnswer:
		return fmt.Errorf("query %s: response is larger than %d bytes", c, MaxAnswer)
	}
	if err := parseAnswer(res.StatusCode, b, out, head); err != nil {
		return fmt.Errorf("query %s: %w", c, err)
	}
	return nil
}

// parseAnswer decodes a response body into out. head must point into out.
func parseAnswer(code int, b []byte, out any, head *Head) error {
	if code != http.StatusOK {
		var f failure
		if json.Unmarshal(b, &f) != nil || f.Error == "" {
			return fmt.Errorf("HTTP %d %s from a server that is not a Weft agent", code, http.StatusText(code))
		}
		switch {
		case f.NoPod:
			return ErrNoPod
		case code == http.StatusForbidden:
			return fmt.Errorf("%w: %.512q", fs.ErrPermission, f.Error)
		}
		return fmt.Errorf("HTTP %d: %.512q", code, f.Error)
	}
	// Check the version first, because the rest of another version may not decode.
	var v struct{ Version int }
	if err := json.Unmarshal(b, &v); err != nil {
		return fmt.Errorf("invalid JSON response: %w", err)
	}
	if v.Version != Version {
		return fmt.Errorf("the agent uses debug API version %d but this command uses %d; use weft from the agent's release", v.Version, Version)
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("invalid JSON response: %w", err)
	}
	if head.Now.IsZero() {
		return errors.New("the response has no timestamp, so the server is not a Weft agent")
	}
	return nil
}
