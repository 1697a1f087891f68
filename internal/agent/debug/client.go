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
	"strings"

	"golang.org/x/sys/unix"
)

// ErrNoAgent means that the socket is missing or nothing listens on it.
var ErrNoAgent = errors.New("no agent is listening")

// Client queries one agent. Its errors wrap ErrNoAgent or fs.ErrPermission where those apply.
type Client struct {
	path      string
	transport *http.Transport
}

// NewClient returns a client for the socket at path. It connects on first use.
func NewClient(path string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return &Client{path, &http.Transport{DialContext: dial, DisableCompression: true}}
}

// Close closes idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

func (c *Client) String() string { return "agent at " + c.path }

// Node returns the agent's state.
func (c *Client) Node(ctx context.Context) (*NodeAnswer, error) {
	return get[NodeAnswer](ctx, c, "/v1/node", nil)
}

// Pods lists pods. An empty namespace or name matches all.
func (c *Client) Pods(ctx context.Context, namespace, name string) (*PodsAnswer, error) {
	return get[PodsAnswer](ctx, c, "/v1/pods", url.Values{"namespace": {namespace}, "name": {name}})
}

// Networks lists the NADs in namespace, or in all namespaces if it is empty.
func (c *Client) Networks(ctx context.Context, namespace string) (*NetworksAnswer, error) {
	return get[NetworksAnswer](ctx, c, "/v1/networks", url.Values{"namespace": {namespace}})
}

// Explain returns a pod's plan. The error wraps ErrNoPod if the pod is not on the agent's node.
func (c *Client) Explain(ctx context.Context, namespace, name string) (*PlanAnswer, error) {
	body, _ := json.Marshal(explainRequest{Namespace: namespace, Name: name}) // cannot fail for strings
	return call[PlanAnswer](ctx, c, http.MethodPost, "/v1/explain", body)
}

func get[T any](ctx context.Context, c *Client, path string, query url.Values) (*T, error) {
	return call[T](ctx, c, http.MethodGet, strings.TrimSuffix(path+"?"+query.Encode(), "?"), nil)
}

// call never returns a nil answer.
func call[T any](ctx context.Context, c *Client, method, path string, body []byte) (*T, error) {
	answer := new(T)
	if err := c.do(ctx, method, path, body, answer); err != nil {
		return answer, fmt.Errorf("query %s: %w", c, err)
	}
	return answer, nil
}

func (c *Client) do(ctx context.Context, method, path string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://weft-agent"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := c.transport.RoundTrip(req) // follows no redirects
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return fmt.Errorf("%w: %w", ErrNoAgent, err)
	} else if err != nil {
		return err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, MaxAnswer+1))
	switch {
	case err != nil:
		return fmt.Errorf("read response: %w", err)
	case len(b) > MaxAnswer:
		return fmt.Errorf("response is larger than %d bytes", MaxAnswer)
	}
	return parseAnswer(res.StatusCode, b, out)
}

// parseAnswer decodes a response body into out.
func parseAnswer(code int, b []byte, out any) error {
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

	var head Head
	if err := json.Unmarshal(b, &head); err != nil {
		return fmt.Errorf("invalid JSON response: %w", err)
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("invalid JSON response: %w", err)
	}
	if head.Now.IsZero() {
		return errors.New("the response has no timestamp, so the server is not a Weft agent")
	}
	return nil
}
