// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"sync"

	"k8s.io/client-go/features"
)

// decodeOneAtATime turns off client-go's concurrent decoding of streamed lists, for the whole process. It queues 200
// whole objects for each watch, before Trim sees them.
var decodeOneAtATime = sync.OnceValue(func() error {
	gates := features.FeatureGates().(interface {
		Set(features.Feature, bool) error
	})
	return gates.Set(features.WatchListClientConcurrentDecoding, false)
})
