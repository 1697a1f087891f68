// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// auditPolicy logs one line for each request of a service account, except for watches.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [ResponseStarted, ResponseComplete]
rules:
  - {level: None, verbs: [watch]}
  - {level: Metadata, userGroups: ["system:serviceaccounts"]}
`

func (c *cluster) auditLog() string { return c.dir + "/audit.log" }

// auditFlags writes the audit policy and returns the API server's flags for it.
func (c *cluster) auditFlags() ([]string, error) {
	policy := c.dir + "/audit.yaml"
	return []string{"--audit-policy-file=" + policy, "--audit-log-path=" + c.auditLog(), "--audit-log-maxsize=10000"},
		os.WriteFile(policy, []byte(auditPolicy), 0o600)
}

// requestCount is a number of API requests, and how many of them were for address management.
type requestCount struct{ all, ipam int }

// countRequests counts the lines of an audit log whose token is bound to the node.
func countRequests(log []byte, node string) (count requestCount, err error) {
	for line := range bytes.Lines(log) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // still being written
		}
		var event struct {
			User struct {
				Username string
				Extra    map[string][]string
			}
			ObjectRef struct{ Resource string }
		}
		if err := json.Unmarshal(line, &event); err != nil {
			return count, fmt.Errorf("parse the audit log: %w", err)
		}
		if !slices.Contains(event.User.Extra["authentication.kubernetes.io/node-name"], node) {
			continue
		}
		count.all++
		if event.ObjectRef.Resource == "addressleases" || strings.HasSuffix(event.User.Username, ":whereabouts") {
			count.ipam++
		}
	}
	return count, nil
}

// newRequests waits until the node has been quiet for a while, since events and releases are sent in
// the background. It returns the number of requests since the previous call.
func (n *node) newRequests(ctx context.Context) (requestCount, error) {
	last := requestCount{all: -1}
	for {
		log, err := os.ReadFile(n.cluster.auditLog())
		if err != nil {
			return last, err
		}
		count, err := countRequests(log[n.audited:], n.Name)
		if err != nil || count == last {
			n.audited = bytes.LastIndexByte(log, '\n') + 1
			return count, err
		}
		last = count
		if err := pause(ctx, 400*time.Millisecond); err != nil {
			return last, err
		}
	}
}

// countedPods is the number of pods over which requests are averaged.
const countedPods = 10

// requests counts the API requests for attaching countedPods pods in turn, and for detaching them.
func (n *node) requests(ctx context.Context, networks []string) (add, del requestCount, err error) {
	pods, err := n.newPods(ctx, countedPods, networks)
	if err != nil {
		return add, del, err
	}
	if _, err := n.newRequests(ctx); err != nil {
		return add, del, err
	}
	if _, err := each(ctx, pods, 1, n.attach); err != nil {
		return add, del, err
	}
	if add, err = n.newRequests(ctx); err != nil {
		return add, del, err
	}
	if _, err := each(ctx, pods, 1, n.detach); err != nil {
		return add, del, err
	}
	if del, err = n.newRequests(ctx); err != nil {
		return add, del, err
	}
	return add, del, n.deletePods(ctx, pods)
}
