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
func (m *Machine) Fail(method string, err error, n ...int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := &fault{err: err, left: -1}
	f.method, f.arg, _ = strings.Cut(method, " ")
	if len(n) != 0 {
		f.left = n[0]
	}
	m.faults = slices.DeleteFunc(m.faults, func(o *fault) bool { return o.method == f.method && o.arg == f.arg })
	if err != nil {
		m.faults = append(m.faults, f)
	}
}

// Block makes matching calls wait until the channel is closed. See Fail for the syntax.
func (m *Machine) Block(method string, until <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.blocks[method] = until
}

// Count returns the number of calls of a method.
func (m *Machine) Count(method string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts[method]
}

// Calls returns the mutating calls so far, such as "Move /run/netns/a net1". The host's path is empty.
func (m *Machine) Calls() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.calls)
}

// call records a call and applies Block and Fail rules.
func (m *Machine) call(method string, args ...string) error {
	m.mu.Lock()
	m.counts[method]++
	var step func(string)
	switch method {
	case "SetNumVFs", "Move", "SetUp", "Rename", "Restore", "AddDummy", "Remove", "SetVF", "Configure", "Unbind", "Bind", "MoveRDMA", "SetTuning":
		step = m.step
		m.calls = append(m.calls, strings.Join(append([]string{method}, args...), " "))
	}
	var waits []<-chan struct{}
	for name, until := range m.blocks {
		what, arg, _ := strings.Cut(name, " ")
		if what == method && (arg == "" || slices.Contains(args, arg)) {
			waits = append(waits, until)
		}
	}
	m.mu.Unlock()
	if step != nil {
		step(method)
	}
	for _, until := range waits {
		<-until
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.faults {
		if f.matches(method, args) {
			f.left = max(f.left-1, -1)
			return f.err
		}
	}
	return nil
}

// OnStep calls f before each mutating call, for example to simulate a crash. Nil removes it.
func (m *Machine) OnStep(f func(method string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.step = f
}
