// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/ipam"
)

// oldestVersion is the oldest supported protocol version.
const oldestVersion = max(1, Version-1)

// Size limits for an Error's texts, which end up in pod events.
const (
	maxMsg     = 2 << 10
	maxDetails = 2 << 10
)

// Serve handles the requests on r in order and returns nil at EOF. answer receives only complete
// requests with a known version and verb. It need not set Version and RequestID. If it panics, the
// client gets error 100.
func Serve(r io.Reader, w io.Writer, answer func(Request) Response) error {
	for {
		var req Request
		err := Read(r, &req)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, ErrGarbage) && !errors.Is(err, ErrTooLarge) {
			return fmt.Errorf("serve planner: %w", err)
		}
		res := respond(req, err, answer)
		werr := write(w, res)
		if res.Written != nil {
			res.Written()
		}
		if werr != nil {
			return fmt.Errorf("serve planner: %w", werr)
		}
		if errors.Is(err, ErrTooLarge) {
			return fmt.Errorf("serve planner: %w", err)
		}
	}
}

// hasBody reports whether r has the body that its verb needs, and whether the verb is known.
func hasBody(r Request) (has, known bool) {
	switch r.Verb {
	case VerbPlan:
		return r.Plan != nil, true
	case VerbApply:
		return r.Apply != nil, true
	case VerbAllocate:
		return r.Allocate != nil, true
	case VerbDecline:
		return r.Decline != nil, true
	case VerbHandover:
		return r.Handover != nil, true
	case VerbPolicy:
		return r.Policy != nil, true
	case VerbReport:
		return r.Report != nil, true
	case VerbMigration:
		return r.Migration != nil, true
	}
	return false, false
}

// respond builds the response to req, or to the error from reading it.
func respond(req Request, readErr error, answer func(Request) Response) Response {
	complete, known := hasBody(req)
	var res Response
	switch {
	case errors.Is(readErr, ErrTooLarge):
		res.Error = &Error{Code: uint(cnierr.Config), Msg: "planner request: " + ErrTooLarge.Error()}
	case readErr != nil:
		res.Error = &Error{Code: uint(cnierr.Internal), Msg: cnierr.Bound("planner request: "+readErr.Error(), maxMsg)}
	case req.Version < oldestVersion || req.Version > Version:
		// Temporary: one of the two sides is being upgraded.
		res.Error = &Error{Code: uint(cnierr.TryLater), Msg: fmt.Sprintf(
			"planner request has protocol version %d, but this planner supports %s", req.Version, KnownVersions())}
	case !known:
		res.Error = &Error{Code: uint(cnierr.Internal), Msg: fmt.Sprintf(
			"planner request has verb %s, but this planner supports %q, %q, %q, %q, %q, %q, %q and %q (protocol %s)",
			cnierr.Quote(req.Verb), VerbPlan, VerbApply, VerbAllocate, VerbDecline, VerbHandover, VerbPolicy, VerbReport, VerbMigration, KnownVersions())}
	case !complete:
		res.Error = &Error{Code: uint(cnierr.Internal), Msg: fmt.Sprintf("planner request has verb %q and no body %q", req.Verb, req.Verb)}
	default:
		res = recovering(req, answer)
	}
	res.RequestID = req.RequestID
	res.Version = req.Version
	if res.Version < oldestVersion || res.Version > Version {
		res.Version = Version
	}
	return res
}

// recovering calls answer and converts a panic into an Error, so one request cannot crash the planner.
func recovering(req Request, answer func(Request) Response) (res Response) {
	defer func() {
		if p := recover(); p != nil {
			res = Response{Error: &Error{
				Code:    uint(cnierr.Internal),
				Msg:     cnierr.Bound(fmt.Sprintf("planner panicked: %v", p), maxMsg),
				Details: cnierr.Bound(string(debug.Stack()), maxDetails),
			}}
		}
	}()
	return answer(req)
}

// write sends res, or an error response if res is too large.
func write(w io.Writer, res Response) error {
	err := writeResponse(w, res)
	if errors.Is(err, ErrTooLarge) {
		return Write(w, Response{Version: res.Version, RequestID: res.RequestID, Error: &Error{
			Code: uint(cnierr.Config),
			Msg:  "planner response: " + ErrTooLarge.Error(),
		}})
	}
	return err
}

// KnownVersions lists the supported protocol versions for messages, as in "versions 1".
func KnownVersions() string {
	var known []string
	for v := oldestVersion; v <= Version; v++ {
		known = append(known, strconv.Itoa(v))
	}
	return "versions " + strings.Join(known, ", ")
}

// NewError converts err for a response. The first CNI error in it becomes the message; the others and
// the hints become the details. The code is 7 if any error has it, since retrying cannot help then.
// Otherwise it is the first error's code, or 100 if there is none.
func NewError(err error, hints ...string) *Error {
	errs := cnierr.All(err)
	if len(errs) == 0 {
		errs = []*cnierr.Error{{Code: cnierr.Internal, Text: err.Error()}}
	}
	e := &Error{
		Code:     uint(errs[0].Code),
		Msg:      cnierr.Bound(errs[0].Error(), maxMsg),
		Detail:   cause.Of(err),
		Blockers: ipam.BlockersOf(err),
	}
	var rest []string
	for _, cniErr := range errs {
		if cniErr.Code == cnierr.Config {
			e.Code = uint(cnierr.Config)
		}
	}
	for _, cniErr := range errs[1:] {
		rest = append(rest, cniErr.Error())
	}
	e.Details = cnierr.Bound(strings.Join(append(rest, hints...), "; "), maxDetails)
	return e
}
