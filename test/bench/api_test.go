// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// TestSample runs one sample in each order and checks request counts and the agent's memory.
func TestSample(t *testing.T) {
	kerneltest.PrivateRun(t)
	t.Chdir("../..")
	built, err := build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b, err := newBench(t.Context(), t.TempDir(), built)
	if err != nil {
		t.Fatal(err)
	}
	defer b.close()
	for i := range 2 {
		s, err := b.sample(t.Context(), i)
		if err != nil {
			t.Fatal(err)
		}
		for name, took := range map[string]int64{
			"delegates": int64(s.delegates), "ADD": int64(s.add), "DEL": int64(s.del),
			"ADD with API": int64(s.apiAdd), "DEL with API": int64(s.apiDel),
			"ADD with agent": int64(s.agentAdd), "DEL with agent": int64(s.agentDel),
		} {
			if took <= 0 {
				t.Errorf("sample %d: %s took %d ns", i, name, took)
			}
		}
		if s.addRequests != 3 || s.delRequests != 0 {
			t.Errorf("sample %d: %d requests on ADD, %d on DEL", i, s.addRequests, s.delRequests)
		}
	}

	wantAgentRequests(t, b)
	wantAgentMemory(t, b)
}

// wantAgentRequests checks that an ADD costs one patch and a DEL no request.
func wantAgentRequests(t *testing.T, b *bench) {
	t.Helper()
	b.next()
	var s sample
	if err := b.withAgent(t.Context(), &s); err != nil {
		t.Fatal(err)
	}
	if s.agentAddWrites != 1 || s.agentAddRequests != 1 || s.agentDelRequests != 0 {
		t.Errorf("with the agent: %d writes of the pod on ADD, %d requests, %d on DEL", s.agentAddWrites, s.agentAddRequests, s.agentDelRequests)
		for _, r := range b.agent.api.server.Requests() {
			t.Log(r.Verb, r.Resource, r.Namespace, r.Name, r.Subresource, r.Code)
		}
	}
}

func wantAgentMemory(t *testing.T, b *bench) {
	t.Helper()
	var err error
	r := &report{}
	if r.memories, err = b.memories(t.Context(), t.TempDir()); err != nil {
		t.Fatal(err)
	}
	for _, target := range r.memoryTargets() {
		t.Logf("%s: %s", target.what, target.found)
		if !target.reached {
			t.Errorf("%s: %s, the limit is %s", target.what, target.found, target.limit)
		}
	}
}

func TestAgentThatEnds(t *testing.T) {
	dir := t.TempDir()
	// A weft-agent that does not know its flags.
	if err := os.Symlink("/bin/false", filepath.Join(dir, "weft-agent")); err != nil {
		t.Fatal(err)
	}
	if _, err := startAgent(t.Context(), filepath.Join(dir, "node"), dir, manifests); err == nil || !strings.Contains(err.Error(), "it is ready: it ended with 1") {
		t.Errorf("got %v", err)
	}
}

func TestServerThatCannotStart(t *testing.T) {
	if _, err := startAPI(t.TempDir() + "/nowhere"); err == nil || !strings.Contains(err.Error(), "serve the API: ") {
		t.Errorf("without a directory: %v", err)
	}
}
