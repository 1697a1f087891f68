// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package netconf parses CNI configurations: Weft's own (Conf) and those of the networks it attaches
// (Network). It performs no I/O.
//
// Invalid input yields code 7 errors that name the key. A delegate's configuration is edited through
// Object and never re-encoded, so number formats, key order and unknown keys reach the plugin
// unchanged. Plugin types and network names are validated because both become file paths.
package netconf
