// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command bench compares Weft with Multus, whereabouts and its previous release on a real API server, and writes
// docs/development/performance.md, which also describes the method.
//
// The results depend on the host, so CI does not run it. Use "make bench" as root.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/box"
	"github.com/weftnet/weft/test/lab/build"
)

// options is the command line. parseFlags describes the fields.
type options struct {
	parts                                 []string
	runs, warmup, bursts, width           int
	pods, rounds, nads, addresses, leases int
	allocators                            int
	window, timeout, idle                 time.Duration
	state, docs                           string
	check                                 bool
}

// part is a group of measurements that succeeds or fails independently of the others.
type part struct {
	name    string
	measure func(*bench, context.Context) error
}

func parts() []part {
	return []part{
		{"ipam", (*bench).clusterWideIPAM},
		{"pods", (*bench).runningPods},
		{"single", (*bench).single},
		{"burst", (*bench).burst},
		{"large", (*bench).largeNodes},
		{"nads", (*bench).manyNADs},
		{"leases", (*bench).manyLeases},
		{"allocators", (*bench).manyAllocators},
		{"micro", (*bench).packages},
	}
}

func main() {
	box.Init()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseFlags(os.Args[1:])
	if err == nil {
		err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (o options, err error) {
	var names []string
	for _, p := range parts() {
		names = append(names, p.name)
	}

	f := flag.NewFlagSet("bench", flag.ExitOnError)
	selected := f.String("parts", strings.Join(names, ","), "`parts` to measure; only a run of all is published, and an empty list rewrites the page from the stored results")
	f.IntVar(&o.runs, "runs", 100, "measured `runs` with one pod; twice as many for one address, and fewer for slow loads")
	f.IntVar(&o.warmup, "warmup", 2, "discarded `runs` before them")
	f.IntVar(&o.bursts, "bursts", 11, "measured `runs` with many pods at once")
	f.IntVar(&o.width, "width", 50, "`number` of concurrent ADDs or DELs")
	f.IntVar(&o.pods, "pods", 100, "`number` of pods to start with a kubelet; 30% as many with 8 networks")
	f.IntVar(&o.rounds, "rounds", 5, "`runs` per contender with those pods, with many ADDs at once that use cluster-wide IPAM, and for the total RSS")
	f.IntVar(&o.nads, "nads", 10000, "`number` of NADs in the large cluster")
	f.IntVar(&o.addresses, "addresses", 300, "maximum `number` of ADDs for an allocation rate")
	f.DurationVar(&o.window, "window", 15*time.Second, "maximum `time` for an allocation rate")
	f.IntVar(&o.leases, "leases", 50000, "`number` of other nodes' address leases")
	f.IntVar(&o.allocators, "allocators", 1000, "`number` of nodes that wait for a full range")

	f.DurationVar(&o.timeout, "timeout", time.Hour, "`time` after which a part fails")
	f.DurationVar(&o.idle, "idle", 10*time.Minute, "maximum `time` to wait for an idle host before each part")
	f.StringVar(&o.state, "state", ".cache", "`directory` for state, on a real disk")
	f.StringVar(&o.docs, "docs", "docs/development", "`directory` for performance.md; empty only prints the results, even on a busy host")
	micro := f.Bool("micro", true, "run the packages' benchmarks as well")
	f.BoolVar(&o.check, "check", true, "exit 1 when a target is missed")

	if err := f.Parse(args); err != nil {
		return o, err
	}
	for _, name := range strings.FieldsFunc(*selected, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(names, name) {
			return o, fmt.Errorf("-parts: unknown part %q; choose from %s", name, strings.Join(names, ", "))
		}
		if name != "micro" || *micro {
			o.parts = append(o.parts, name)
		}
	}
	if min(o.runs, o.bursts, o.width, o.pods, o.rounds, o.nads, o.addresses, o.leases, o.allocators) < 1 || min(o.window, o.timeout, o.idle) <= 0 || o.warmup < 0 {
		return o, errors.New("sizes and times must be positive, and -warmup must not be negative")
	}
	return o, nil
}

// bench is the state of one invocation.
type bench struct {
	options
	builder      build.Builder
	weft, multus build.Set
	previous     build.Release
	version      string           // of Weft
	controlPlane string           // its versions
	dir          string           // on a real disk
	rows         []row            // of the current part
	cpu          map[column]usage // of the current part, if it has a table of CPU times
	// busy measures how many cores are in use.
	busy func(context.Context) (float64, error)
}

// enterRoot changes to the repository's root, to which the flags' paths are relative.
func enterRoot() (string, error) {
	here, err := os.Getwd()
	if err != nil {
		return "", err
	}
	root, err := build.Root(here)
	if err != nil {
		return "", err
	}
	return root, os.Chdir(root)
}

// newBench creates the state directory and builds the binaries.
func newBench(ctx context.Context, root string, o options) (*bench, error) {
	b := &bench{options: o, busy: busyCores, builder: build.Builder{Root: root, Progress: os.Stderr}}
	if err := errors.Join(os.MkdirAll(o.state, 0o755), b.build(ctx)); err != nil {
		return nil, err
	}
	state, err := filepath.Abs(o.state)
	if err != nil {
		return nil, err
	}
	b.dir, err = os.MkdirTemp(state, "bench-")
	return b, err
}

// build compiles everything in advance, so that the time does not count towards a part's timeout.
func (b *bench) build(ctx context.Context) (err error) {
	for _, name := range []string{"weft-agent", "weft-cni"} {
		path, err := b.builder.WeftProgram(ctx, name)
		if err != nil {
			return err
		}
		b.weft.Dir = filepath.Dir(path)
	}
	if b.previous, err = b.builder.Release(ctx, build.PreviousRelease); err != nil {
		return err
	}
	if b.controlPlane, err = describeControlPlane(ctx, b.builder, lab.OptionsFromEnv().Kubernetes); err != nil {
		return err
	}
	if slices.Contains(b.parts, "pods") {
		if _, err := b.builder.Runtime(ctx); err != nil {
			return err
		}
	}
	b.multus, err = b.builder.Multus(ctx)
	return err
}

func run(ctx context.Context, o options) error {
	root, err := enterRoot()
	if err != nil {
		return err
	}
	if len(o.parts) == 0 {
		return rewritePage(o.docs)
	}
	b, err := newBench(ctx, root, o)
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	host, err := describeHost(b.dir)
	if err != nil {
		return err
	}
	if b.version, err = describeVersion(ctx); err != nil {
		return err
	}
	return b.measure(ctx, host+", "+b.controlPlane, parts())
}

// measure runs the selected parts. It publishes the results only if it has those of all parts, so that the page never
// mixes runs. A missed target is published too.
func (b *bench) measure(ctx context.Context, host string, all []part) error {
	r := &report{Version: b.version, Host: host, Parts: map[string]results{}}
	var errs []error
	for _, p := range all {
		if !slices.Contains(b.parts, p.name) {
			continue
		}
		load, err := b.awaitIdle(ctx)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		err = b.measurePart(ctx, p)
		if ctx.Err() != nil {
			return errors.Join(append(errs, context.Cause(ctx))...)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("part %s failed: %w", p.name, err))
			continue
		}
		r.Parts[p.name] = results{Load: load, Rows: b.rows, CPU: b.cpu}
		if b.check && slices.ContainsFunc(b.rows, row.missed) {
			errs = append(errs, fmt.Errorf("part %s missed a target", p.name))
		}
	}
	if len(r.Parts) < len(all) {
		fmt.Println("bench: some parts failed or did not run, so nothing is published")
		return errors.Join(errs...)
	}
	return errors.Join(append(errs, r.save(b.docs))...)
}

// measurePart fills b.rows and b.cpu, and prints them.
func (b *bench) measurePart(ctx context.Context, p part) error {
	fmt.Println("bench: measuring", p.name)
	start := time.Now()
	b.rows = nil
	b.cpu = nil
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	err := p.measure(b, ctx)
	fmt.Printf("%s%s%sbench: %s took %.0f s\n", table(b.rows), releaseTable(b.rows), cpuTable(b.cpu), p.name, time.Since(start).Seconds())
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("exceeded -timeout %v: %w", b.timeout, err)
	}
	return err
}

func (b *bench) add(rows ...row) { b.rows = append(b.rows, rows...) }
