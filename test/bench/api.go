// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/kube/kubetest"
)

const statusAnnotation = "k8s.v1.cni.cncf.io/network-status"

// api is an in-memory API server on loopback, with TLS and a bearer token.
type api struct {
	server     *kubetest.Server
	kubeconfig string
	ends       []func()
}

// startAPI serves the benchmark's pod and network; its kubeconfig is written to dir.
func startAPI(dir string) (a *api, err error) {
	a = &api{}
	defer func() {
		switch failure := recover().(type) {
		case nil:
		case hostError:
			err = fmt.Errorf("serve the API: %w", failure.error)
		default:
			panic(failure)
		}
		if err != nil {
			a.stop()
		}
	}()
	a.server = kubetest.New(&host{dir: dir, ends: &a.ends}, kubetest.WithTLS(), kubetest.WithToken("bench"))
	a.reset()
	a.kubeconfig = a.server.Kubeconfig(nil)
	return a, nil
}

func (a *api) stop() {
	for _, end := range a.ends {
		end()
	}
}

// reset restores the pod and the NAD, and clears the request log.
func (a *api) reset() {
	a.server.Apply(manifests)
	a.server.ResetRequests()
}

// requests counts requests since the last reset, except watches and events, which ADD does not depend on.
func (a *api) requests() (n int) {
	for _, r := range a.server.Requests() {
		if r.Verb != "watch" && r.Resource != "events" {
			n++
		}
	}
	return n
}

// host implements the part of testing.TB that kubetest uses.
type host struct {
	testing.TB // nil: no other method is called
	dir        string
	ends       *[]func()
}

// hostError is the panic value of Fatal.
type hostError struct{ error }

func (h *host) Helper()          {}
func (h *host) TempDir() string  { return h.dir }
func (h *host) Cleanup(f func()) { *h.ends = append(*h.ends, f) }

func (h *host) Fatal(args ...any) { panic(hostError{errors.New(fmt.Sprint(args...))}) }

func (h *host) Fatalf(format string, args ...any) {
	panic(hostError{fmt.Errorf(format, args...)})
}
