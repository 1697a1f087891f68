// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package protocol connects weft-cni to a planner: the agent on a Unix socket, or a child process on
// stdio.
//
// A frame is a four-byte big-endian length followed by a JSON object. Messages carry a request ID and
// a version; the current and previous versions are supported. Planners keep no state between requests.
// If a response lists files in Need, the client repeats the request with them.
//
// Invariants:
//   - No message larger than MaxMessage is sent or read.
//   - A dead, slow or misbehaving peer causes a CNI error by the context's deadline.
//   - A spawned planner and its children do not outlive the Client or its context, unless detached.
//   - The recorded messages in testdata stay readable.
package protocol
