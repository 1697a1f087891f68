// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package facts

import "errors"

// ErrNoClusterID means that the UID of the namespace kube-system, which identifies a cluster, cannot be read, and that
// a retry would not help.
var ErrNoClusterID = errors.New("the UID of the namespace kube-system is unavailable")
