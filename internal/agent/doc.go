// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package agent builds the components of the node agent, connects them, and starts and stops them in
// order. The logic is in the packages that it imports.
//
// All components start concurrently, but the conflist is published only once readiness shows that Weft
// can answer the runtime. On shutdown the agent reports not ready, stops the components that accept or
// start work (planner socket, conflist publisher, hot-plug, orphan cleanup), and then the ones that
// finish that work.
//
// Invariants:
//   - New has no side effects, so an invalid configuration leaves the node unchanged.
//   - A failing component ends the process and the kubelet restarts it. API server errors and network
//     driver errors never do; they are logged and retried.
//   - The published conflist and the journal outlive the process.
package agent
