// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package dummy manages dummy links, dummy0 to dummy<n-1>, for trying the driver without hardware. A
// link exists only while its claim is prepared.
//
// Each link carries a random mark, the alternative name weft-<8 hex digits>-dummy, which is journaled
// before the link is created. A link with neither that mark nor the MAC address chosen with it is
// never adopted, renamed or removed, and its name is not advertised. Links are created under the mark
// and renamed last, so a crash leaves no unidentifiable link. After a reboot or the loss of its
// sandbox, Setup recreates the link with the same MAC address.
package dummy
