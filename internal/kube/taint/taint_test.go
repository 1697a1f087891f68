// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package taint

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestPanicEndsTheRemover(t *testing.T) {
	api, err := client.New(&clientrest.Config{Host: kubetest.New(t).URL()})
	require.NoError(t, err)
	r := NewRemover(api, "n1", "startup", func() bool { panic("bug") }, slog.New(slog.DiscardHandler))
	r.Wake()

	eventually.Panics(t, r.Run)
}
