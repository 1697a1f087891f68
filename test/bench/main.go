// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command bench measures latency, API requests and memory, and writes docs/development/performance.md,
// which also describes the method.
//
// The results depend on the host, so CI does not run it. Use "make bench".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
)

// options are the command line.
type options struct {
	runs   int    // measured runs
	warmup int    // discarded runs before them
	state  string // parent of the state directory
	docs   string // directory of performance.md; "" writes nothing
	micro  bool   // run the packages' benchmarks as well
	check  bool   // a missed target is an error
}

var errMissed = errors.New("a target was missed")

func main() {
	var o options
	flag.IntVar(&o.runs, "runs", 300, "number of measured `runs`")
	flag.IntVar(&o.warmup, "warmup", 20, "number of discarded warm-up `runs`")
	flag.StringVar(&o.state, "state", ".cache", "`directory` for state, on a real disk")
	flag.StringVar(&o.docs, "docs", "docs/development", "`directory` for performance.md; empty only prints it")
	flag.BoolVar(&o.micro, "micro", true, "run the packages' benchmarks as well")
	flag.BoolVar(&o.check, "check", true, "exit 1 when a target is missed")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, o, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options, out io.Writer) (err error) {
	if o.runs < 1 || o.warmup < 0 {
		return errors.New("-runs must be positive and -warmup not negative")
	}
	if err := os.MkdirAll(o.state, 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.state, "bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	r, err := measure(ctx, o, dir, out)
	if err != nil {
		return err
	}
	text := r.markdown()
	fmt.Fprintln(out, text)
	if o.docs != "" {
		if err := os.WriteFile(filepath.Join(o.docs, "performance.md"), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if o.check && !r.reached() {
		return errMissed
	}
	return nil
}

// measure runs all measurements in dir.
func measure(ctx context.Context, o options, dir string, out io.Writer) (*report, error) {
	r := &report{}
	var err error
	if r.machine, err = inspect(dir); err != nil {
		return nil, err
	}
	fmt.Fprintln(out, "building")
	built, err := build(ctx, filepath.Join(dir, "bin"))
	if err != nil {
		return nil, err
	}
	r.binaries = built.sizes
	if o.micro {
		fmt.Fprintln(out, "running the packages' benchmarks")
		if r.micro, err = microBenchmarks(ctx); err != nil {
			return nil, err
		}
	}
	b, err := newBench(ctx, dir, built)
	if err != nil {
		return nil, err
	}
	defer b.close()
	fmt.Fprintf(out, "measuring %d runs\n", o.runs)
	for i := -o.warmup; i < o.runs; i++ {
		s, err := b.sample(ctx, i)
		if err != nil {
			return nil, err
		}
		if i >= 0 {
			r.samples = append(r.samples, s)
		}
	}
	if r.peaks, err = b.peaks(ctx); err != nil {
		return nil, err
	}
	fmt.Fprintln(out, "measuring the agent's memory")
	r.memories, err = b.memories(ctx, dir)
	return r, err
}
