// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/kube/rest"
)

// maxText limits the quoted error text, in bytes.
const maxText = 2 << 10

func oneLine(err error) string { return cnierr.Bound(err.Error(), maxText) }

// Wrap converts the error of an API request to a CNI error.
func Wrap(object, field string, err error) error {
	code := cnierr.TryLater
	if rest.Classify(err) == rest.Permanent {
		code = cnierr.Config
	}
	return &cnierr.Error{Code: code, Object: object, Field: field, Text: oneLine(err), Err: err}
}
