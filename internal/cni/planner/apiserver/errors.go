// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"errors"
	"net/http"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/kube/rest"
)

// maxText limits the quoted error text, in bytes.
const maxText = 2 << 10

func oneLine(err error) string { return cnierr.Bound(err.Error(), maxText) }

// wrap converts a client error to a CNI error.
func (s *Source) wrap(object, field string, err error) error {
	return &cnierr.Error{Code: s.code(err), Object: object, Field: field, Text: oneLine(err), Err: err}
}

// code classifies an error as permanent (7) or temporary (11).
func (s *Source) code(err error) cnierr.Code {
	for _, wrong := range []error{rest.ErrRedirect, rest.ErrName, rest.ErrTooLarge} {
		if errors.Is(err, wrong) {
			return cnierr.Config
		}
	}
	if rest.Untrusted(err) {
		return cnierr.Config
	}
	switch rest.Code(err) {
	case http.StatusUnauthorized:
		if s.cfg.TokenFile != "" { // the token may be rotated
			return cnierr.TryLater
		}
		return cnierr.Config
	case http.StatusNotFound:
		if !rest.NotFound(err) { // not an API server, or the CRD is missing
			return cnierr.Config
		}
		return cnierr.TryLater
	case http.StatusBadRequest, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotAcceptable,
		http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return cnierr.Config
	}
	return cnierr.TryLater
}
