// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

// Errors that the client detects itself.
var (
	// ErrRedirect means that the server sent a redirect.
	ErrRedirect = errors.New("refusing to follow a redirect")
	// ErrGarbage means that the response is not the requested object.
	ErrGarbage = errors.New("unexpected response; check that the address is a Kubernetes API server")
	// ErrTooLarge means that the response exceeds the size limit.
	ErrTooLarge = errors.New("the API server's response exceeds Weft's limit of 32 MiB")
	// ErrInterrupted means that a watch began, but then broke or reported an error.
	ErrInterrupted = errors.New("the watch was interrupted")
	// ErrName means that a name is not a valid path segment. No request was sent.
	ErrName = errors.New("invalid object name")
	// ErrCredentials means that the token file is unusable. No request was sent.
	ErrCredentials = errors.New("credentials cannot be read")
)

// Error is a failed request.
type Error struct {
	Verb   string // get, list, patch, create
	Object string // "pod default/web"
	Server string // scheme and host
	// Status is the server's error response, if any.
	Status *Status
	// TimedOut means that the context ended. Err and Status describe the last attempt.
	TimedOut bool
	Err      error

	fixedCredentials bool // a 401 will not go away
}

// Status is an error response.
type Status struct {
	Code       int    // HTTP
	Reason     string // such as "NotFound"; "" if the body was not a Kubernetes Status
	Message    string // bounded
	RetryAfter time.Duration
}

func (s *Status) String() string {
	text := fmt.Sprintf("%d %s", s.Code, http.StatusText(s.Code))
	if s.Message != "" {
		text += ": " + s.Message
	}
	return text
}

func (e *Error) Error() string {
	text := fmt.Sprintf("%s %s at %s: ", e.Verb, e.Object, e.Server)
	switch {
	case e.TimedOut && e.Status != nil:
		text += "timed out; last response: " + e.Status.String()
	case e.TimedOut && e.Err != nil && !errors.Is(e.Err, context.DeadlineExceeded) && !errors.Is(e.Err, context.Canceled):
		text += fmt.Sprintf("timed out: %v", e.Err)
	case e.TimedOut:
		text += "timed out"
	case e.Status != nil:
		text += "server returned " + e.Status.String()
	default:
		text += e.Err.Error()
	}
	return text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// RetryAfter returns the delay that the server asked for, if any.
func (e *Error) RetryAfter() time.Duration { return cmp.Or(e.Status, &Status{}).RetryAfter }

// Code returns the HTTP status code in err, or 0.
func Code(err error) int {
	if e, ok := errors.AsType[*Error](err); ok && e.Status != nil {
		return e.Status.Code
	}
	return 0
}

// NotFound reports whether the object does not exist. It is false for the plain 404 of a missing CRD.
func NotFound(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status != nil && e.Status.Code == http.StatusNotFound && e.Status.Reason == "NotFound"
}

// Unavailable reports whether the client lacks the permission for what it asked for, or the cluster does not have it.
func Unavailable(err error) bool {
	return Code(err) == http.StatusForbidden || Code(err) == http.StatusNotFound
}

// Class tells the caller of a failed request whether to retry it, read the object again or give up.
type Class int

// The classes.
const (
	Succeeded Class = iota
	// Temporary means that the same request may succeed later. A write may have been applied.
	Temporary
	// Outdated means that the object is missing or has changed.
	Outdated
	// Permanent means that an administrator must act, for example to grant a permission or install a CRD.
	Permanent
)

// Classify returns the class of a request's error. An error of unknown origin is Temporary.
func Classify(err error) Class {
	e, _ := errors.AsType[*Error](err)
	switch code := Code(err); {
	case err == nil:
		return Succeeded
	case errors.Is(err, ErrRedirect), errors.Is(err, ErrName), errors.Is(err, ErrTooLarge), Untrusted(err):
		return Permanent
	case code < http.StatusBadRequest, code >= http.StatusInternalServerError,
		code == http.StatusRequestTimeout, code == http.StatusTooManyRequests,
		code == http.StatusUnauthorized && !e.fixedCredentials:
		return Temporary
	case NotFound(err), code == http.StatusConflict, code == http.StatusGone:
		return Outdated
	}
	return Permanent
}

// Untrusted reports whether err is a TLS failure that a retry cannot fix.
func Untrusted(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	if errors.Is(err, http.ErrSchemeMismatch) { // the server does not use TLS
		return true
	}
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" // crypto/tls reports the peer's alerts this way
}
