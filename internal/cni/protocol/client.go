// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
)

// maxRounds limits the requests for one plan. Three suffice: one for the primary network's file, one
// for the files it refers to, and one for the plan.
const maxRounds = 8

// ErrGone means that the agent disconnected before responding. It is not returned for a spawned
// planner, which nothing restarts.
var ErrGone = errors.New("planner disconnected")

// Client is a connection to a planner. It is not safe for concurrent use.
type Client struct {
	conn *net.UnixConn
	name string   // "planner at /run/weft/agent.sock"
	proc *process // nil when dialled

	detached bool

	// Set by the last plan response.
	wantsReport, wantsHandover, wantsPolicy bool
}

// Spawned reports whether the planner is a child process rather than the agent.
func (c *Client) Spawned() bool { return c.proc != nil }

// Plan requests the plan for an ADD, calling read for each file that the planner needs.
//
// Errors carry a CNI code: the planner's own, 11 if it is unavailable or times out, 7 if the request
// is too large, or 100 for a protocol violation. Except after the planner's own error, the client must
// then be closed.
func (c *Client) Plan(ctx context.Context, req PlanRequest, read func(plan.Need) plan.File) (*plan.Plan, error) {
	return c.plan(ctx, VerbPlan, req, read)
}

// Apply is like Plan, but for a running pod.
func (c *Client) Apply(ctx context.Context, req PlanRequest, read func(plan.Need) plan.File) (*plan.Plan, error) {
	return c.plan(ctx, VerbApply, req, read)
}

func (c *Client) plan(ctx context.Context, verb string, req PlanRequest, read func(plan.Need) plan.File) (*plan.Plan, error) {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()

	have := map[plan.Need]bool{}
	for _, f := range req.Files {
		have[f.Need] = true
	}
	c.wantsReport = false
	c.wantsHandover = false
	c.wantsPolicy = false
	for round := range maxRounds {
		ask := Request{RequestID: requestID(req.Sandbox, strconv.Itoa(round)), Verb: verb, Plan: &req}
		if verb == VerbApply {
			ask.Plan = nil
			ask.Apply = &req
		}
		res, err := c.exchange(ctx, ask)
		if err != nil {
			return nil, err
		}
		if res.Plan != nil {
			c.wantsReport = res.Report
			c.wantsHandover = res.Handover
			c.wantsPolicy = res.Policy
			return res.Plan, nil
		}
		for _, need := range res.Need {
			if have[need] {
				return nil, c.errorf(cnierr.Internal, nil, "requested file %s twice", cnierr.Quote(string(need)))
			}
			have[need] = true
			f := read(need)
			f.Need = need
			req.Files = append(req.Files, f)
		}
	}
	return nil, c.errorf(cnierr.Internal, nil, "still requesting files after %d rounds", maxRounds)
}

// Allocate returns one result per request. Errors are as for Plan. Leases may exist after an error,
// so the caller must undo the tokens and never send them again.
func (c *Client) Allocate(ctx context.Context, req AllocateRequest) ([]ipam.Result, error) {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()
	res, err := c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbAllocate), Verb: VerbAllocate, Allocate: &req})
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(req.Requests, res.Allocated, fulfils) {
		return nil, c.errorf(cnierr.Internal, nil, "invalid response: expected one address in each requested range")
	}
	return res.Allocated, nil
}

func fulfils(req ipam.Request, res ipam.Result) bool {
	return slices.EqualFunc(req.Ranges, res.Addresses, func(r ipam.Range, a ipam.Address) bool {
		return r.Subnet.Contains(a.Address.Addr())
	})
}

// Decline asks the agent not to allocate addresses that other hosts use. Errors are as for Plan.
func (c *Client) Decline(ctx context.Context, req DeclineRequest) error {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return err
	}
	defer stop()
	_, err = c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbDecline), Verb: VerbDecline, Decline: &req})
	return err
}

// Migrating reports whether the pod still waits for a VM that runs in another pod.
func (c *Client) Migrating(ctx context.Context, req MigrationRequest) (bool, error) {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return false, err
	}
	defer stop()
	res, err := c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbMigration), Verb: VerbMigration, Migration: &req})
	return err == nil && res.Migrating, err
}

// WantsReport reports whether the last plan response asked for a call to Report.
func (c *Client) WantsReport() bool { return c.wantsReport }

// Report sends the outcome of an ADD and waits for the planner to publish it. Errors are as for Plan,
// and wrap ErrGone if the agent disconnected.
func (c *Client) Report(ctx context.Context, req ReportRequest) error {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return err
	}
	defer stop()
	_, err = c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbReport), Verb: VerbReport, Report: &req})
	return err
}

// WantsHandover reports whether the last planned pod has DRA devices that need Handover.
func (c *Client) WantsHandover() bool { return c.wantsHandover }

// Handover asks the agent to move the pod's DRA devices into the sandbox. Errors are as for Plan.
// After an error, devices already moved return to the host once the ADD's record is removed.
func (c *Client) Handover(ctx context.Context, req HandoverRequest) error {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return err
	}
	defer stop()
	_, err = c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbHandover), Verb: VerbHandover, Handover: &req})
	return err
}

// WantsPolicy reports whether the last plan's links must not be created before a call to Policy.
func (c *Client) WantsPolicy() bool { return c.wantsPolicy }

// Policy returns once the attachments in the sandbox's record have their filters. Errors are as for Plan.
func (c *Client) Policy(ctx context.Context, req PolicyRequest) error {
	stop, err := c.watchContext(ctx)
	if err != nil {
		return err
	}
	defer stop()
	_, err = c.exchange(ctx, Request{RequestID: requestID(req.Sandbox, VerbPolicy), Verb: VerbPolicy, Policy: &req})
	return err
}

func requestID(s plan.Sandbox, what string) string {
	return s.ContainerID + "-" + s.IfName + "/" + what
}

// watchContext makes I/O fail when ctx ends, until stop is called.
func (c *Client) watchContext(ctx context.Context) (stop func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, c.errorf(cnierr.TryLater, err, "timed out before the request was sent")
	}
	interrupted := make(chan struct{})
	unwatch := context.AfterFunc(ctx, func() {
		_ = c.conn.SetDeadline(time.Now()) // fails only on a closed connection
		close(interrupted)
	})
	return func() {
		if !unwatch() {
			<-interrupted
			_ = c.conn.SetDeadline(time.Time{})
		}
	}, nil
}

func (c *Client) send(ctx context.Context, req Request) error {
	err := Write(c.conn, req)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrTooLarge):
		return c.errorf(cnierr.Config, err, "the CNI configuration and the files it names are too large: %v", err)
	}
	// A planner that rejects a frame sends an error before it disconnects.
	if res := (&Response{}); Read(c.conn, res) == nil && res.Error != nil {
		return c.remoteError(res.Error)
	}
	return c.transportError(ctx, err)
}

// exchange sends a request and validates the response. An error response becomes an error.
func (c *Client) exchange(ctx context.Context, req Request) (*Response, error) {
	req.Version = Version
	if d, ok := ctx.Deadline(); ok {
		req.TimeoutMS = max(1, time.Until(d).Milliseconds())
	}
	if err := c.send(ctx, req); err != nil {
		return nil, err
	}
	var res Response
	if err := Read(c.conn, &res); err != nil {
		return nil, c.transportError(ctx, err)
	}
	switch {
	// The response to an unreadable request has no ID.
	case res.RequestID != req.RequestID && (res.RequestID != "" || res.Error == nil):
		return nil, c.errorf(cnierr.Internal, nil, "response has request ID %s, expected %s",
			cnierr.Quote(res.RequestID), cnierr.Quote(req.RequestID))
	case res.Error != nil && res.Plan == nil && len(res.Need) == 0 && !res.Done:
		return nil, c.remoteError(res.Error) // accepted in any version: it may list the supported ones
	case res.Version < oldestVersion || res.Version > Version:
		return nil, c.errorf(cnierr.TryLater, nil, "response has protocol version %d, but weft-cni supports %s", res.Version, KnownVersions())
	case res.Error == nil && req.answeredBy(res):
		return &res, nil
	}
	return nil, c.errorf(cnierr.Internal, nil, "invalid response: expected exactly %s", req.expectedFields())
}

// answeredBy reports whether a successful response has the fields that r's verb requires.
func (r Request) answeredBy(res Response) bool {
	isPlan, isNeed := res.Plan != nil, len(res.Need) > 0
	if r.Verb != VerbPlan && r.Verb != VerbApply {
		return res.Done && !isPlan && !isNeed
	}
	return isPlan != isNeed && !res.Done
}

// expectedFields describes a valid response to r.
func (r Request) expectedFields() string {
	if r.Verb != VerbPlan && r.Verb != VerbApply {
		return "one of done and error"
	}
	return "one of plan, need and error"
}

// remoteError converts the planner's error, keeping its code.
func (c *Client) remoteError(e *Error) error {
	text := e.Msg
	if e.Details != "" {
		text += "; " + e.Details
	}
	if text == "" {
		text = c.name + " returned an error without a message"
	}
	code := cnierr.Code(e.Code)
	if code == 0 {
		code = cnierr.Internal
	}
	marked := ipam.Blocked(e.Detail.Mark(errors.New(e.Msg)), e.Blockers)
	return &cnierr.Error{Code: code, Text: cnierr.Bound(text, maxMsg+maxDetails), Err: marked}
}

// transportError explains why no response arrived.
func (c *Client) transportError(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded):
		return c.errorf(cnierr.TryLater, err, "timed out waiting for a response%s", c.proc.tail())
	case errors.Is(err, ErrGarbage) || errors.Is(err, ErrTooLarge):
		return c.errorf(cnierr.Internal, err, "invalid response: %v", err)
	case c.proc != nil:
		return c.errorf(cnierr.TryLater, err, "exited without a response (%s)%s", c.proc.wait(), c.proc.tail())
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return c.errorf(cnierr.TryLater, fmt.Errorf("%w: %w", ErrGone, err), "closed the connection without a response")
	}
	return c.errorf(cnierr.TryLater, fmt.Errorf("%w: %w", ErrGone, err), "connection failed: %v", err)
}

// errorf returns a CNI error that names the planner and wraps err.
func (c *Client) errorf(code cnierr.Code, err error, format string, args ...any) error {
	return &cnierr.Error{Code: code, Object: c.name, Text: cnierr.Bound(fmt.Sprintf(format, args...), maxMsg+maxDetails), Err: err}
}

// Hangup closes the sending side, so a spawned planner can exit early. Only Close may follow.
func (c *Client) Hangup() { _ = c.conn.CloseWrite() }

// Detach makes Close leave a spawned planner running. The planner must exit by itself. The caller
// should exit soon too, because it no longer reaps the planner.
func (c *Client) Detach() { c.detached = true }

// Close disconnects. A spawned planner that does not exit within a second is killed.
func (c *Client) Close() error {
	err := c.conn.Close()
	if c.proc != nil && !c.detached {
		c.proc.wait()
	}
	if err != nil {
		return fmt.Errorf("close %s: %w", c.name, err)
	}
	return nil
}
