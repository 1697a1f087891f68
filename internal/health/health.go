// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package health serves /healthz, /readyz, /metrics and optionally /debug/pprof over HTTP.
//
// /healthz shows only that the process responds, so that an unavailable dependency never causes a
// restart. /readyz lists the reasons when the process is not ready.
package health

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/host/socket"
)

// Options configure a Server.
type Options struct {
	Address string
	Metrics http.Handler
	// Ready reports readiness and the reasons against it.
	Ready func() (bool, []string)
	PProf bool
}

// Server is the HTTP server for probes and metrics.
type Server struct {
	opt   Options
	log   *slog.Logger
	ready chan struct{}
	addr  net.Addr
}

// New returns a Server. It does not listen before Run.
func New(opt Options, log *slog.Logger) *Server {
	return &Server{opt: opt, log: log, ready: make(chan struct{})}
}

func (s *Server) String() string { return "health server" }

// Ready is closed once the server listens.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Addr returns the listening address. It is valid once Ready is closed.
func (s *Server) Addr() net.Addr { return s.addr }

const (
	clientTime = 10 * time.Second
	answerTime = 2 * time.Minute // a CPU profile alone takes 30 s
	idleTime   = 2 * time.Minute
	stopTime   = time.Second // for requests in flight
)

// Run serves until ctx is canceled.
func (s *Server) Run(ctx context.Context) error {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", s.opt.Address)
	if err != nil {
		return fmt.Errorf("listen for metrics and health: %w", err)
	}
	s.addr = listener.Addr()
	s.log.Info("serving metrics and health", "address", s.addr.String())
	close(s.ready)
	return socket.ServeHTTP(ctx, listener, stopTime, &http.Server{
		Handler:           s.handler(),
		ReadHeaderTimeout: clientTime,
		WriteTimeout:      answerTime,
		IdleTimeout:       idleTime,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	})
}

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, "ok\n") })
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("GET /metrics", s.opt.Metrics)
	if s.opt.PProf {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	ready, reasons := s.opt.Ready()
	if ready {
		answer(w, http.StatusOK, "ok\n")
		return
	}
	answer(w, http.StatusServiceUnavailable, "not ready\n"+strings.Join(reasons, "\n")+"\n")
}

func answer(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	fmt.Fprint(w, text)
}
