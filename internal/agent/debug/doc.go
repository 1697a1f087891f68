// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package debug implements the read-only HTTP API on <socketDir>/debug.sock: its JSON types, the
// Server in the agent and the Client in the weft command. The data comes from a View.
//
//	GET  /v1/node                        NodeAnswer
//	GET  /v1/top                         TopAnswer
//	GET  /v1/pods?namespace=&name=       PodsAnswer ("" = all)
//	GET  /v1/networks?namespace=         NetworksAnswer
//	GET  /v1/devices                     DevicesAnswer
//	GET  /v1/claims?namespace=           ClaimsAnswer
//	GET  /v1/statedb                     StateDBAnswer
//	GET  /v1/vmis?namespace=&name=       VMIsAnswer
//	GET  /v1/vmis/record?namespace=&name= RecordAnswer
//	POST /v1/explain {namespace, name}   PlanAnswer
//
// Invariants:
//   - Only root and the agent's own user are served, whatever the socket's mode.
//   - A response has at most MaxAnswer bytes. A truncated list says how many items it omits.
//   - A slow client does not block others.
//   - The CLI of the previous and the next release can read each response. Lists are never null.
//   - Network configurations are not served, because they may contain secrets.
package debug
