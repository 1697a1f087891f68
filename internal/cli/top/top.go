// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/output"
)

// agent is implemented by *debug.Client.
type agent interface {
	Top(ctx context.Context) (*debug.TopAnswer, error)
}

// A Frame holds the data for one screen.
type Frame struct {
	Now *debug.TopAnswer // nil until the agent first responds
	// Before is the previous sample, if any, for computing rates.
	Before *debug.TopAnswer
	// Err is set if the last request failed, in which case Now is stale.
	Err error
	// Width and Height limit the output; 0 means no limit.
	Width, Height int
	Colour        bool
}

// Write prints one sample without truncation.
func Write(w io.Writer, top *debug.TopAnswer) error {
	p := output.Page{W: w}
	for _, line := range (Frame{Now: top}).Lines() {
		p.Line("%s", line)
	}
	return p.Err
}

// ANSI styles.
const (
	plain = ""
	bold  = "\x1b[1m"
	red   = "\x1b[31m"
	reset = "\x1b[0m"
)

type styledLine struct{ text, style string }

// A section is a table that may be truncated. Its first line is the header.
type section struct {
	lines []styledLine
	more  int // rows that the agent omitted
}

// Lines renders the frame within its size and counts omitted rows. Apart from colour codes the result
// is printable ASCII, whatever pods and plugins wrote.
func (f Frame) Lines() []string {
	var all []styledLine
	if f.Err != nil {
		all = append(all, styledLine{"agent unreachable, retrying: " + f.Err.Error(), red})
	}
	if f.Now != nil {
		all = append(all, f.summary()...)
		sections := []section{f.faults(), f.attachments(), f.calls(), f.cleanups()}
		heights := allocateLines(f.Height-len(all), f.Height == 0, sections)
		for i, s := range sections {
			all = append(all, s.truncate(heights[i])...)
		}
	}
	if f.Height > 0 && len(all) > f.Height {
		all = all[:f.Height]
	}
	out := make([]string, len(all))
	for i, l := range all {
		text := asciiOnly(l.text)
		if f.Width > 0 && len(text) > f.Width {
			text = text[:f.Width]
		}
		if f.Colour && l.style != plain && text != "" {
			text = l.style + text + reset
		}
		out[i] = text
	}
	return out
}

// allocateLines divides the available lines among sections in turns, so that a long section cannot
// crowd out a short one. Each share includes a leading blank line.
func allocateLines(height int, endless bool, sections []section) []int {
	heights := make([]int, len(sections))
	for turn := true; turn; {
		turn = false
		for i, s := range sections {
			want := len(s.lines) + 1
			if len(s.lines) == 0 || heights[i] == want {
				continue
			}
			step := 1
			if heights[i] == 0 {
				step = min(3, want) // blank line, header and one row
			}
			if endless || height >= step {
				heights[i] += step
				height -= step
				turn = true
			}
		}
	}
	return heights
}

// truncate fits the section into height lines and notes omitted rows in its header.
func (s section) truncate(height int) []styledLine {
	if height < 2 {
		return nil
	}
	lines, more := s.lines, s.more
	if left := len(lines) - (height - 1); left > 0 {
		lines, more = lines[:height-1], more+left
	}
	out := append([]styledLine{{}}, lines...)
	if more > 0 {
		out[1].text += fmt.Sprintf("  (%d more)", more)
	}
	return out
}

// asciiOnly escapes control characters, and non-ASCII characters, whose width varies by terminal.
func asciiOnly(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case ' ' <= r && r <= '~':
			b.WriteRune(r)
		case r < 0x80:
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

// summary returns the lines above the sections.
func (f Frame) summary() []styledLine {
	n := &f.Now.State
	t := &f.Now.Top
	ready := styledLine{fmt.Sprintf("node %s  ready", n.Name), bold}
	for _, c := range n.Conditions {
		if !c.OK {
			ready = styledLine{fmt.Sprintf("node %s  not ready: %s: %s", n.Name, c.Name, cmp.Or(c.Why, "not yet")), red}
			break
		}
	}
	if n.Ready != (ready.style == bold) { // another agent version may omit conditions
		ready = styledLine{fmt.Sprintf("node %s  not ready", n.Name), red}
	}

	ready.text += fmt.Sprintf("  agent %s, up %s", cmp.Or(n.Versions.Agent, "unknown"), output.Age(f.Now.Now, n.Started))
	if f.Width > 0 { // the clock shows whether a live view is still updating
		ready.text += f.Now.Now.UTC().Format(", at 15:04:05")
	}

	lines := []styledLine{ready, f.slots(), {"records      " + countsText(t.Records) + doctorHint(t.Records), redIf(n.Counts.Quarantined > 0)}}
	lines = append(lines,
		styledLine{"attachments  " + countsText(t.Attachments) + fmt.Sprintf("; %s pending", output.Count(n.Counts.PendingStatus, "status update")), plain},
		styledLine{
			fmt.Sprintf("background   orphans: %s; hot-plug: %s; %d awaiting cleanup", countsText(t.Orphans), countsText(t.Plugs), len(t.CleanupRetries)),
			redIf(len(t.CleanupRetries) > 0),
		},
	)
	if t.Driver {
		lines = append(lines, styledLine{"devices      " + devicesText(t.Devices), plain})
	}
	if t.VMs != nil {
		lines = append(lines, styledLine{fmt.Sprintf("VMs          %d, %d with an out-of-date status", t.VMs.Total, t.VMs.Differing), plain})
	}
	return lines
}

func redIf(wrong bool) string {
	if wrong {
		return red
	}
	return plain
}

func (f Frame) slots() styledLine {
	l := f.Now.Top.Slots
	if l.Fault != "" {
		return styledLine{"plugin slots unavailable: " + l.Fault, red}
	}
	bar := strings.Repeat("#", barLength(l.InUse)) + strings.Repeat(".", barLength(l.Limit-l.InUse))
	text := fmt.Sprintf("plugin slots [%s] %d of %d in use, %d reserved for DEL; waiting: %d, DEL %d",
		bar, l.InUse, l.Limit, l.Kept, l.Waiting, l.WaitingUrgent)
	return styledLine{text, plain}
}

// barLength clamps the length of the slot usage bar.
func barLength(n int) int { return min(max(n, 0), 64) }

// doctorHint points to weft doctor if any record is damaged.
func doctorHint(records []debug.Count) string {
	if slices.ContainsFunc(records, func(c debug.Count) bool { return c.Name == "quarantined" || c.Name == "corrupt" }) {
		return "  (see weft doctor)"
	}
	return ""
}

func countsText(all []debug.Count) string {
	if len(all) == 0 {
		return "none"
	}
	parts := make([]string, len(all))
	for i, c := range all {
		parts[i] = fmt.Sprintf("%d %s", c.Count, strings.ReplaceAll(c.Name, "_", "-"))
	}
	return strings.Join(parts, ", ")
}

func devicesText(all []debug.DeviceCount) string {
	if len(all) == 0 {
		return "none"
	}
	parts := make([]string, len(all))
	for i, d := range all {
		parts[i] = fmt.Sprintf("%s %d %s", d.Manager, d.Count, d.State)
		if d.Pool != "" {
			parts[i] += " of " + d.Pool
		}
	}
	return strings.Join(parts, ", ")
}

func (f Frame) faults() section {
	all := f.Now.Top.Faults
	if len(all) == 0 {
		return section{}
	}
	rows := [][]string{{"LAST ERRORS", "COUNT", "COMPONENT", "POD", "MESSAGE"}}
	for _, e := range all {
		rows = append(rows, []string{output.Ago(f.Now.Now, e.At), fmt.Sprint(e.Count), output.Dash(e.Part), output.Dash(e.Pod), e.Text})
	}
	return columns(rows, 0, func(int) string { return red })
}

func (f Frame) attachments() section {
	all := f.Now.Top.Progress
	if len(all) == 0 {
		return section{}
	}
	rows := [][]string{{"ATTACHMENTS", "SINCE", "POD", "INTERFACE", "NETWORK", "PLUGIN/DEVICE"}}
	for _, m := range all {
		phase := string(m.Phase)
		if m.Dead {
			phase += ", gone"
		}
		rows = append(rows, []string{
			phase, output.Age(f.Now.Now, m.Since), output.Dash(strings.TrimPrefix(m.Namespace+"/"+m.Pod, "/")),
			output.Dash(m.Interface), output.Dash(m.Network),
			output.Dash(cmp.Or(m.Plugin, m.Device)),
		})
	}
	return columns(rows, f.Now.Top.LeftOut, func(i int) string {
		if all[i].Dead {
			return red
		}
		return plain
	})
}

func (f Frame) calls() section {
	all := f.Now.Top.Calls
	if len(all) == 0 {
		return section{}
	}
	rows := [][]string{{"CALLS", "LAST MINUTE", "FAILED", "P50", "P99", "PER SECOND", "TOTAL", "FAILED"}}
	for _, c := range all {
		recent := fmt.Sprint(c.Count)
		if c.Seconds > 0 && c.Seconds < 60 { // the agent's buffer covers less than a minute
			recent = fmt.Sprintf("%d in %.0fs", c.Count, c.Seconds)
		}
		rows = append(rows, []string{
			c.Name, recent, fmt.Sprint(c.Failed), seconds(c.Count, c.P50), seconds(c.Count, c.P99), f.rate(c), fmt.Sprint(c.Total), fmt.Sprint(c.TotalFailed),
		})
	}
	return columns(rows, 0, func(i int) string { return redIf(all[i].Failed > 0) })
}

func seconds(count int, s float64) string {
	switch {
	case count == 0:
		return "-"
	case s < 1:
		return output.Milliseconds(1000 * s)
	}
	return fmt.Sprintf("%.2fs", s)
}

// rate returns calls per second since the previous sample, or "-" if there is none from the same agent
// process.
func (f Frame) rate(c debug.Calls) string {
	if f.Before == nil || !f.Before.State.Started.Equal(f.Now.State.Started) {
		return "-"
	}
	took := f.Now.Now.Sub(f.Before.Now).Seconds()
	var before uint64
	for _, b := range f.Before.Top.Calls {
		if b.Name == c.Name {
			before = b.Total
		}
	}
	if took <= 0 || before > c.Total {
		return "-"
	}
	return fmt.Sprintf("%.1f", float64(c.Total-before)/took)
}

func (f Frame) cleanups() section {
	all := f.Now.Top.CleanupRetries
	if len(all) == 0 {
		return section{}
	}
	rows := [][]string{{"CLEANUP", "POD", "ATTEMPTS", "NEXT IN", "ERROR"}}
	for _, r := range all {
		rows = append(rows, []string{r.Record, output.Dash(r.Pod), fmt.Sprint(r.Tries), output.Age(r.Next, f.Now.Now), r.Why})
	}
	return columns(rows, 0, func(int) string { return red })
}

// columns aligns rows into a section. The first row is the header.
func columns(rows [][]string, more int, style func(row int) string) section {
	for _, row := range rows {
		for i := range row {
			row[i] = asciiOnly(row[i])
		}
	}
	lines := output.Align(rows)
	s := section{lines: []styledLine{{lines[0], bold}}, more: more}
	for i, line := range lines[1:] {
		s.lines = append(s.lines, styledLine{line, style(i)})
	}
	return s
}

// Renderer returns a function that fetches and renders one frame per call. It shows connection errors
// in the frame and fails only if permission is denied.
func Renderer(a agent, limit time.Duration, colour bool) func(ctx context.Context, width, height int) ([]string, error) {
	f := Frame{Colour: colour}
	return func(ctx context.Context, width, height int) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		s, err := a.Top(ctx)
		switch {
		case errors.Is(err, fs.ErrPermission):
			return nil, err
		case err == nil:
			f.Before, f.Now = f.Now, s
		}
		f.Err = err
		f.Width = width
		f.Height = height
		return f.Lines(), nil
	}
}
