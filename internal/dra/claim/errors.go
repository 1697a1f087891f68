// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"fmt"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/types"
)

// Error describes a problem with a claim, naming the request, device, field and value where known.
type Error struct {
	Claim   types.NamespacedName
	Request string // empty if the whole claim is affected
	Device  string
	Field   string
	Value   string
	Reason  string
	Err     error // optional cause
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("claim " + e.Claim.String())
	if e.Request != "" {
		b.WriteString(": request " + e.Request)
	}
	if e.Device != "" {
		b.WriteString(": device " + e.Device)
	}
	if e.Field != "" {
		b.WriteString(": " + e.Field)
		if e.Value != "" {
			b.WriteString(" " + strconv.Quote(e.Value))
		}
	}
	if e.Reason != "" {
		b.WriteString(": " + e.Reason)
	}
	if e.Err != nil {
		b.WriteString(": " + e.Err.Error())
	}
	return b.String()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// BusyError means that a device is still prepared for another claim. The kubelet retries.
type BusyError struct {
	Claim    types.NamespacedName
	Request  string
	Device   string
	Owner    types.NamespacedName
	OwnerUID types.UID
}

func (e *BusyError) Error() string {
	return fmt.Sprintf("claim %s: request %s: device %s is still prepared for claim %s (UID %s); waiting for that claim to be unprepared",
		e.Claim, e.Request, e.Device, e.Owner, e.OwnerUID)
}

// maxErrorLen limits error text in logs, events and kubelet responses.
const maxErrorLen = 2048

type truncatedError struct {
	text string
	err  error
}

func (e *truncatedError) Error() string { return e.text }

// Unwrap returns the original error.
func (e *truncatedError) Unwrap() error { return e.err }

// truncate limits the text of err to about maxErrorLen bytes.
func truncate(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	if len(text) <= maxErrorLen {
		return err
	}
	return &truncatedError{text: fmt.Sprintf("%s… (%d bytes more)", strings.ToValidUTF8(text[:maxErrorLen], ""), len(text)-maxErrorLen), err: err}
}
