// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Fault describes an injected failure. The zero value changes nothing.
type Fault struct {
	// The requests to match; "" matches any.
	Verb, Resource, Name string
	// The fault skips the first Skip matches and then applies Times times, or until Heal if Times is
	// 0.
	Times, Skip int

	Delay      time.Duration // before anything else
	Status     int           // answer with this code and a Status object
	RetryAfter int           // seconds, with Status
	Plain      bool          // with Status: a text instead of a Status object
	Redirect   string        // answer 307 to this URL
	Body       string        // answer 200 with this text
	Truncate   bool          // answer 200 with a body that ends before its length
	Hang       bool          // send nothing until the client disconnects
	Silent     bool          // send 200 headers, then nothing until the client disconnects
	Drop       bool          // close the connection without an answer
	DropAfter  bool          // handle the request, then close the connection without a response
	// Before runs first, for example to simulate a concurrent writer.
	Before func()
}

type activeFault struct {
	Fault
	seen int
}

// Inject adds a fault; earlier ones have precedence.
func (s *Server) Inject(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, &activeFault{Fault: f})
}

// Heal removes all faults.
func (s *Server) Heal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = nil
}

// fault returns the matching fault, or the zero Fault.
func (s *Server) fault(r Request) Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.faults {
		if f.Verb != "" && f.Verb != r.Verb || f.Resource != "" && f.Resource != r.Resource || f.Name != "" && f.Name != r.Name {
			continue
		}
		f.seen++
		if f.seen <= f.Skip || f.Times > 0 && f.seen > f.Skip+f.Times {
			continue
		}
		return f.Fault
	}
	return Fault{}
}

// misbehave applies f and reports whether it consumed the request.
func (s *Server) misbehave(f Fault, w http.ResponseWriter, r *http.Request) bool {
	if f.Before != nil {
		f.Before()
	}
	if f.Delay > 0 {
		s.hang(r, time.After(f.Delay))
	}

	switch {
	case f.Hang:
		s.hang(r, nil)
	case f.Silent:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		s.hang(r, nil)
	case f.Drop:
		panic(http.ErrAbortHandler)
	case f.Redirect != "":
		http.Redirect(w, r, f.Redirect, http.StatusTemporaryRedirect)
	case f.Status != 0:
		f.writeStatus(w)
	case f.Truncate:
		w.Header().Set("Content-Length", "100000")
		_, _ = io.WriteString(w, `{"kind":"Pod","metadata":{`)
	case f.Body != "":
		if strings.HasPrefix(f.Body, "{") { // clients choose the decoder by Content-Type
			w.Header().Set("Content-Type", "application/json")
		}
		_, _ = io.WriteString(w, f.Body)
	default:
		return false
	}
	return true
}

func (f Fault) writeStatus(w http.ResponseWriter) {
	if f.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(f.RetryAfter))
	}
	if f.Plain {
		http.Error(w, fmt.Sprintf("%d page", f.Status), f.Status)
		return
	}
	_, o := statusObject(f.Status, "injected failure")
	write(w, f.Status, o)
}

// hang blocks until the client disconnects, the server stops or until fires.
func (s *Server) hang(r *http.Request, until <-chan time.Time) {
	select {
	case <-until:
	case <-r.Context().Done():
	case <-s.hangs:
	}
}

// quiet discards net/http's logs about connections that tests break on purpose.
func quiet() *log.Logger { return log.New(io.Discard, "", 0) }
