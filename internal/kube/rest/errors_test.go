// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"testing"

	"github.com/weftnet/weft/internal/kube/rest"
)

func TestClassifySaysWhatAnErrorNeeds(t *testing.T) {
	status := func(code int, reason string) error {
		return fmt.Errorf("wrapped: %w", &rest.Error{Status: &rest.Status{Code: code, Reason: reason}})
	}
	for want, errs := range map[rest.Class][]error{
		rest.Succeeded: {nil},
		rest.Temporary: {
			io.EOF, &rest.Error{Err: rest.ErrGarbage},
			status(401, ""), status(408, ""), status(429, ""), status(500, ""), status(503, ""),
		},
		rest.Outdated: {status(404, "NotFound"), status(409, "Conflict"), status(410, "Expired")},
		rest.Permanent: {
			status(400, ""), status(403, ""), status(404, ""), status(422, ""), rest.ErrName,
			&rest.Error{Err: rest.ErrRedirect}, &rest.Error{Err: rest.ErrTooLarge}, &rest.Error{Err: &tls.CertificateVerificationError{Err: io.EOF}},
		},
	} {
		for _, err := range errs {
			if got := rest.Classify(err); got != want {
				t.Errorf("Classify(%v) = %d, want %d", err, got, want)
			}
		}
	}
}
