// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dummy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider"
	"github.com/weftnet/weft/internal/host/kernel"
)

// probeName is the temporary link that tests for kernel support.
const probeName = "weft-try-dummy"

// runner holds the state of one Run.
type runner struct {
	*Manager

	published []string
	probed    bool // the kernel supports dummy links
}

// Run implements device.Manager. A disabled manager publishes only prepared devices.
func (m *Manager) Run(ctx context.Context, publish func([]device.Device)) error {
	r := &runner{Manager: m}
	m.Scan(ctx, r.scan, publish)
	return nil
}

func (r *runner) scan(spec v2alpha1.DummyConfig) provider.Result {
	result := provider.Result{Problems: map[string]error{}}
	r.published = r.offered(spec, r.conf.Prepared(), result.Problems)
	for _, name := range r.published {
		result.Devices = append(result.Devices, Device{IfName: name})
	}
	return result
}

// offered returns the names of the available and the prepared devices.
func (r *runner) offered(spec v2alpha1.DummyConfig, prepared []string, problems map[string]error) []string {
	names := append([]string{}, prepared...)
	if spec.Enabled && spec.Count > 0 {
		names = append(names, r.free(spec.Count, prepared, problems)...)
	}
	slices.SortFunc(names, byNumber)
	return slices.Compact(names)
}

// free returns the configured names that no foreign link uses.
func (r *runner) free(count int, prepared []string, problems map[string]error) []string {
	if err := r.probe(); err != nil {
		problems[""] = err
		return nil
	}
	links, err := r.conf.Kernel.Links(kernel.Namespace{})
	if err != nil {
		problems[""] = fmt.Errorf("list the host's links: %w", err)
		return r.published
	}

	taken := map[string]kernel.Link{}
	for _, link := range links {
		if link.Kind == kind && slices.ContainsFunc(link.AltNames, isMark) {
			continue // belongs to a claim that is being prepared or released
		}
		for _, name := range append([]string{link.Name}, link.AltNames...) {
			taken[name] = link
		}
	}

	var names []string
	for i := range count {
		name := kind + strconv.Itoa(i)
		if link, ok := taken[name]; ok && !slices.Contains(prepared, name) {
			problems[name] = fmt.Errorf("%s is not advertised: the name is taken by host link %s (kind %s, index %d), which Weft did not create",
				name, link.Name, link.Kind, link.Index)
			continue
		}
		names = append(names, name)
	}
	return names
}

// probe checks once that the kernel supports dummy links. This also loads the module, which may create
// its own dummy0, before that name is advertised.
func (r *runner) probe() error {
	if r.probed {
		return nil
	}
	host := kernel.Namespace{}
	link, err := r.conf.Kernel.AddDummy(host, probeName)
	if err != nil {
		links, listErr := r.conf.Kernel.Links(host)
		i := slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == probeName && l.Kind == kind })
		if listErr != nil || i < 0 {
			return errors.Join(fmt.Errorf("cannot create dummy links (is the dummy kernel module available?): %w", err), listErr)
		}
		link = links[i] // left by a crash
	}
	if err := r.conf.Kernel.Remove(host, link.Index); err != nil {
		return fmt.Errorf("remove test link %s: %w", probeName, err)
	}
	r.probed = true
	return nil
}

// byNumber sorts dummy2 before dummy10.
func byNumber(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}
