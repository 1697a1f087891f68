// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"context"
	"net/http"
	"time"

	"github.com/weftnet/weft/internal/cause"
)

// TopAnswer is the response of /v1/top.
type TopAnswer struct {
	Head
	State Node `json:"state"`
	Top   Top  `json:"top"`
}

// Top is a node's recent activity and errors.
type Top struct {
	Slots Slots `json:"lanes"`
	// Records are counted by state and Attachments by phase. Zero counts are omitted.
	Records     []Count `json:"records"`
	Attachments []Count `json:"attachments"`
	// Progress lists unfinished attachments, oldest first, then finished ones, newest first. LeftOut
	// counts the rest.
	Progress []Progress `json:"moving"`
	LeftOut  int        `json:"leftOut"`
	// Calls covers weft-cni ("ADD"), its delegates ("ADD macvlan"), the planner and the network
	// driver.
	Calls []Calls `json:"calls"`
	// Orphans and Plugs count cleanup and hot-plug attempts by outcome.
	Orphans        []Count        `json:"orphans"`
	Plugs          []Count        `json:"plugs"`
	CleanupRetries []CleanupRetry `json:"resting"`
	// Driver is true if the network driver is enabled.
	Driver  bool          `json:"driver"`
	Devices []DeviceCount `json:"devices"`
	// VMs is nil if VMI reporting is disabled.
	VMs *VMCount `json:"vms,omitempty"`
	// Faults lists recent errors, newest first.
	Faults []LastFault `json:"faults"`
}

// Slots is the usage of the concurrency slots (delegateLimit).
type Slots struct {
	Limit int `json:"limit"`
	Kept  int `json:"kept"` // reserved for DEL
	InUse int `json:"inUse"`
	// Waiting counts the calls that wait for a slot, and WaitingUrgent the DELs that do.
	Waiting       int `json:"waiting"`
	WaitingUrgent int `json:"waitingUrgent"`
	// Fault is the error from reading the slots, if any.
	Fault string `json:"fault,omitempty"`
}

// Count is a named counter.
type Count struct {
	Name  string `json:"name"`
	Count uint64 `json:"count"`
}

// Progress is the progress of one attachment.
type Progress struct {
	Namespace string    `json:"namespace"`
	Pod       string    `json:"pod"`
	Interface string    `json:"interface"`
	Network   string    `json:"network"`
	Phase     Phase     `json:"phase"`
	Since     time.Time `json:"since,omitzero"`
	// Plugin is the type of the running plugin.
	Plugin string `json:"plugin,omitempty"`
	Device string `json:"device,omitempty"`
	Dead   bool   `json:"dead,omitempty"`
}

// Calls holds the statistics of one kind of call.
type Calls struct {
	Name string `json:"name"`
	// Total and TotalFailed count since the agent started.
	Total       uint64 `json:"total"`
	TotalFailed uint64 `json:"totalFailed"`
	// The remaining fields cover the last Seconds: 60, or less under heavy load.
	Seconds float64 `json:"seconds"`
	Count   int     `json:"count"`
	Failed  int     `json:"failed"`
	P50     float64 `json:"p50"` // in seconds, 0 without calls
	P99     float64 `json:"p99"`
	Max     float64 `json:"max"`
}

// CleanupRetry is an orphan whose cleanup will be retried.
type CleanupRetry struct {
	Record string    `json:"record"`
	Pod    string    `json:"pod,omitempty"` // namespace/name
	Tries  int       `json:"tries"`
	Next   time.Time `json:"next"`
	Why    string    `json:"why"`
}

// DeviceCount is the number of devices with one manager, pool and state.
type DeviceCount struct {
	Manager string `json:"manager"`
	Pool    string `json:"pool,omitempty"` // only for prepared devices
	State   string `json:"state"`          // free or prepared
	Count   int    `json:"count"`
}

// VMCount counts the node's VMIs.
type VMCount struct {
	Total int `json:"known"`
	// Differing counts those whose status differs from the computed one.
	Differing int `json:"differing"`
}

// LastFault is an error that occurred Count times between First and At.
type LastFault struct {
	At    time.Time `json:"at"`
	First time.Time `json:"first"`
	Count int       `json:"count"`
	// Part is the component that reported it.
	Part   string       `json:"part,omitempty"`
	Pod    string       `json:"pod,omitempty"` // namespace/name
	Text   string       `json:"text"`
	Detail cause.Detail `json:"detail,omitzero"`
}

// MaxProgress limits the length of Top.Progress.
const MaxProgress = 100

func (s *Server) top(_ *http.Request, head Head) any {
	if s.Top == nil {
		return refusal(http.StatusNotFound, "this agent does not record recent activity")
	}
	n := s.node()
	a := TopAnswer{Head: head, State: n, Top: s.Top()}
	t := &a.Top
	if len(t.Progress) > MaxProgress {
		t.LeftOut += len(t.Progress) - MaxProgress
		t.Progress = t.Progress[:MaxProgress]
	}
	t.Records = list(t.Records)
	t.Attachments = list(t.Attachments)
	t.Orphans = list(t.Orphans)
	t.Plugs = list(t.Plugs)
	t.Progress = list(t.Progress)
	t.Calls = list(t.Calls)
	t.CleanupRetries = list(t.CleanupRetries)
	t.Devices = list(t.Devices)
	t.Faults = list(t.Faults)
	return a
}

// Top returns the node's recent activity.
func (c *Client) Top(ctx context.Context) (*TopAnswer, error) {
	return get[TopAnswer](ctx, c, "/v1/top", nil)
}
