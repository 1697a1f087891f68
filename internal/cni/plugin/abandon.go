// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/results"
)

const (
	// A failing DEL is retried until both of these limits are reached.
	abandonAfter    = 24 * time.Hour
	abandonAttempts = 10
	// abandonedLog, in stateDir, lists the attachments whose cleanup was abandoned.
	abandonedLog = "abandoned.log"
)

// shouldAbandon reports whether to stop retrying an attachment whose DEL just failed with err.
//
// A typo in a NAD makes its plugin reject both ADD and DEL, for every sandbox that the kubelet
// tries. Such a plugin is unlikely to hold anything, so it gets only the rollback and maxDeletes
// more attempts. Any other attachment may hold an address and is retried for much longer.
func (h *handler) shouldAbandon(s *record.Sandbox, a *record.Attachment, err error) bool {
	switch {
	case h.conf.RetryDeleteOnError:
		return false
	case a.Rejected && rejectedFrom(a.RejectedBy, err):
		return s.Cleanups >= maxDeletes
	default:
		return s.Cleanups+1 >= abandonAttempts && time.Since(s.FirstCleanup) >= abandonAfter
	}
}

// rejectedFrom reports whether every error joined in err is a rejection by a plugin at index first
// or later.
func rejectedFrom(first int, err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !rejectedFrom(first, err) })
	}
	e, ok := errors.AsType[*delegate.Error](err)
	return ok && e.Rejected() && e.Index >= first
}

// reportAbandoned logs what an operator needs to clean up by hand. It also writes to abandonedLog,
// because logFile is optional and this call may belong to another pod.
func (h *handler) reportAbandoned(s *record.Sandbox, a *record.Attachment, cause error) {
	var addresses []string
	if r, err := results.Parse(a.Result, a.Conf.CNIVersion); err == nil {
		for _, ip := range r.Current.IPs {
			addresses = append(addresses, ip.Address.String())
		}
	}
	args := s.Body.Sandbox.ArgPairs()
	text := fmt.Sprintf("pod %s/%s, sandbox %s, network %s, interface %s: abandoning cleanup after %d attempts; check for leaked links and addresses (recorded: %s): %v",
		args["K8S_POD_NAMESPACE"], args["K8S_POD_NAME"], s.Key, a.Network, a.IfName, s.Cleanups+1, cmp.Or(strings.Join(addresses, ", "), "none"), cause)
	h.log.warn(text)
	h.abandoned = append(h.abandoned, text)

	file := newLogger(h.proc.Stderr, request{command: h.req.command})
	defer file.close()
	file.configure(netconf.Log{File: filepath.Join(h.conf.StateDir, abandonedLog), MaxSize: 1, MaxBackups: 1})
	file.warn(text)
}
