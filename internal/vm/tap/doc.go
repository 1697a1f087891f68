// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package tap observes the addresses of a guest that no other source knows, from the ARP and neighbour
// discovery packets that it sends into its tap. It never sends a packet.
//
// The guest is untrusted and chooses these addresses. However fast it sends, a NIC costs one socket
// with a small buffer, ten reads a second after a short burst, and MaxAddresses addresses.
package tap
