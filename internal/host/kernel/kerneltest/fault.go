// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"slices"
	"strings"
)

type fault struct {
	method, arg string
	err         error
	left        int // remaining failures; -1 is unlimited
}

func (f *fault) matches(method string, args []string) bool {
	return f.left != 0 && f.method == method && (f.arg == "" || slices.Contains(args, f.arg))
}

// Fail makes the next n calls of a method, or all calls, fail without effect. "Move" matches every
// Move; "Move net1" matches those with that argument (a name, namespace path, PCI address or index). A
// nil error removes the rule.
func (h *Host) Fail(method string, err error, n ...int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := &fault{err: err, left: -1}
	f.method, f.arg, _ = strings.Cut(method, " ")
	if len(n) != 0 {
		f.left = n[0]
	}
	h.faults = slices.DeleteFunc(h.faults, func(o *fault) bool { return o.method == f.method && o.arg == f.arg })
	if err != nil {
		h.faults = append(h.faults, f)
	}
}

// Block makes matching calls wait until the channel is closed. See Fail for the syntax.
func (h *Host) Block(method string, until <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.blocks[method] = until
}

// Count returns the number of calls of a method.
func (h *Host) Count(method string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[method]
}

// Calls returns the mutating calls so far, such as "Move /run/netns/a net1". The host's path is empty.
func (h *Host) Calls() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.calls)
}

// call records a call and applies Block and Fail rules.
func (h *Host) call(method string, args ...string) error {
	h.mu.Lock()
	h.counts[method]++
	var step func(string)
	switch method {
	case "SetNumVFs", "Move", "SetUp", "Rename", "Restore", "AddDummy", "Remove", "SetVF", "Configure", "Unbind", "Bind", "MoveRDMA", "SetTuning":
		step = h.step
		h.calls = append(h.calls, strings.Join(append([]string{method}, args...), " "))
	}
	var waits []<-chan struct{}
	for name, until := range h.blocks {
		what, arg, _ := strings.Cut(name, " ")
		if what == method && (arg == "" || slices.Contains(args, arg)) {
			waits = append(waits, until)
		}
	}
	h.mu.Unlock()

	if step != nil {
		step(method)
	}
	for _, until := range waits {
		<-until
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.faults {
		if f.matches(method, args) {
			f.left = max(f.left-1, -1)
			return f.err
		}
	}
	return nil
}

// OnStep calls f before each mutating call, for example to simulate a crash. Nil removes it.
func (h *Host) OnStep(f func(method string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.step = f
}
