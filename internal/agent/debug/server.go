// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/weftnet/weft/internal/host/socket"
)

// Limits, sized for a few interactive clients.
const (
	// MaxAnswer is the size limit of a response, in bytes.
	MaxAnswer = 16 << 20

	maxConns    = 32
	maxRequest  = 64 << 10
	headTimeout = 5 * time.Second
	// answerTimeout limits slow readers, and explainTimeout live API reads.
	answerTimeout  = 30 * time.Second
	explainTimeout = 10 * time.Second
	// flushTimeout keeps a hung state directory from blocking responses.
	flushTimeout = time.Second
	idleTimeout  = time.Minute
	drainTimeout = 2 * time.Second
)

// Server serves the debug socket.
type Server struct {
	// Set these before Run. A nil one disables its routes.
	Driver DriverView
	Tables func(io.Writer) error // writes the network driver's tables as a JSON object
	VMIs   VMIView
	Top    func() Top
	// Flush brings the view up to date before each response.
	Flush func(context.Context)

	path          string
	view          View
	log           *slog.Logger
	ready         chan struct{}
	limit         int // MaxAnswer, less in tests
	uid           uint32
	now           func() time.Time
	checkInterval time.Duration // see socket.Config
}

// New returns a server for the socket at path, whose directory must exist when Run is called.
func New(path string, view View, log *slog.Logger) *Server {
	return &Server{
		path:  path,
		view:  view,
		log:   log,
		ready: make(chan struct{}),
		limit: MaxAnswer,
		uid:   uint32(os.Geteuid()),
		now:   time.Now,
		Flush: func(context.Context) {},
	}
}

func (s *Server) String() string { return "debug socket " + s.path }

// Ready is closed once clients can connect.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Run serves until ctx is canceled and then drains requests in flight. Call it only once.
func (s *Server) Run(ctx context.Context) error {
	l, err := socket.Listen(socket.Config{Path: s.path, Mode: 0o600, MaxConns: maxConns, Check: s.checkInterval, Log: s.log})
	if err != nil {
		return err
	}
	close(s.ready)
	return socket.ServeHTTP(ctx, l, drainTimeout, &http.Server{
		Handler:           s.handler(),
		ReadHeaderTimeout: headTimeout,
		ReadTimeout:       headTimeout,
		WriteTimeout:      answerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxRequest,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, peerKey{}, s.authorize(c.(*socket.Conn)))
		},
		BaseContext: func(net.Listener) context.Context { return ctx },
	})
}

// peerKey is the context key of a connection's error from authorize.
type peerKey struct{}

func (s *Server) authorize(c *socket.Conn) error {
	peer, err := socket.Peer(c.UnixConn)
	if err == nil && peer.Uid != 0 && peer.Uid != s.uid {
		return fmt.Errorf("user %d is neither root nor the agent's user; run as root", peer.Uid)
	}
	return err
}

// A route returns the answer to a request, or a failure.
type route func(*http.Request, Head) any

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	for pattern, route := range map[string]route{
		"GET /v1/node":        s.nodeState,
		"GET /v1/top":         s.top,
		"GET /v1/pods":        s.pods,
		"GET /v1/networks":    s.networks,
		"GET /v1/statedb":     s.statedb,
		"GET /v1/devices":     s.devices,
		"GET /v1/claims":      s.claims,
		"GET /v1/vmis":        s.vmis,
		"GET /v1/vmis/record": s.record,
		"POST /v1/explain":    s.explain,
		"/":                   unknownRoute,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			s.send(w, route(r, Head{Version: Version, Node: s.view.Node().Name, Now: s.now()}))
		})
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err, denied := r.Context().Value(peerKey{}).(error); denied {
			s.log.WarnContext(r.Context(), "denied access to the debug socket", "error", err)
			w.Header().Set("Connection", "close")
			s.send(w, refusal(http.StatusForbidden, err.Error()))
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), flushTimeout)
		defer cancel()
		s.Flush(ctx)
		r.Body = http.MaxBytesReader(w, r.Body, maxRequest)
		mux.ServeHTTP(w, r)
	})
}

func (s *Server) node() Node {
	n := s.view.Node()
	n.Conditions = list(n.Conditions)
	return n
}

func unknownRoute(r *http.Request, _ Head) any {
	return refusal(http.StatusNotFound, fmt.Sprintf("unknown route %s %.64q; this agent serves debug API version %d", r.Method, r.URL.Path, Version))
}

func (s *Server) nodeState(_ *http.Request, head Head) any {
	return NodeAnswer{Head: head, State: s.node()}
}

func (s *Server) pods(r *http.Request, head Head) any {
	namespace, name := r.FormValue("namespace"), r.FormValue("name")
	a := PodsAnswer{Head: head, Pods: []Pod{}}
	a.LeftOut = fill(s, &a.Pods, s.view.Pods(), func(p *Pod) bool {
		*p = withoutNilLists(*p)
		return (namespace == "" || p.Namespace == namespace) && (name == "" || p.Name == name)
	})
	return a
}

// margin is reserved for the fields around a list.
const margin = 4 << 10

// size returns the encoded size of a list item.
func size(v any) int {
	b, err := json.Marshal(v)
	if err != nil { // an invalid RawMessage, reported when the response is encoded
		return 0
	}
	return len(b) + 1
}

// withoutNilLists returns a copy of p in which nil lists are empty. It does not modify the View's
// data.
func withoutNilLists(p Pod) Pod {
	sandboxes := make([]Sandbox, len(p.Sandboxes))
	for i, sandbox := range p.Sandboxes {
		attachments := make([]Attachment, len(sandbox.Attachments))
		for j, a := range sandbox.Attachments {
			a.Plugins, a.Addresses = list(a.Plugins), list(a.Addresses)
			attachments[j] = a
		}
		sandbox.Attachments = attachments
		sandboxes[i] = sandbox
	}
	p.Sandboxes = sandboxes
	return p
}

// list replaces nil with an empty slice.
func list[T any](l []T) []T {
	if l == nil {
		return []T{}
	}
	return l
}

func (s *Server) networks(r *http.Request, head Head) any {
	namespace := r.FormValue("namespace")
	a := NetworksAnswer{Head: head, Networks: []Network{}}
	a.LeftOut = fill(s, &a.Networks, s.view.Networks(), func(n *Network) bool {
		n.Types, n.IPAM = list(n.Types), list(n.IPAM)
		return namespace == "" || n.Namespace == namespace
	})
	return a
}

// explainRequest is the body of /v1/explain.
type explainRequest struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

func parseExplain(r io.Reader) (explainRequest, error) {
	var req explainRequest
	b, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(b, &req)
	}
	switch {
	case err != nil:
		return req, fmt.Errorf("read request: %w", err)
	case req.Namespace == "" || req.Name == "":
		return req, errors.New("the request needs namespace and name")
	}
	return req, nil
}

func (s *Server) explain(r *http.Request, head Head) any {
	req, err := parseExplain(r.Body)
	if err != nil {
		return refusal(http.StatusBadRequest, err.Error())
	}
	ctx, cancel := context.WithTimeout(r.Context(), explainTimeout)
	defer cancel()
	out, err := s.view.Explain(ctx, req.Namespace, req.Name)
	if errors.Is(err, ErrNoPod) {
		return failure{Version: Version, Error: ErrNoPod.Error(), NoPod: true, code: http.StatusNotFound}
	}
	return PlanAnswer{Head: head, Plan: newPlan(out, err)}
}

// failure is the body of an error response. NoPod distinguishes ErrNoPod from an unknown route.
type failure struct {
	Version int    `json:"version"`
	Error   string `json:"error"`
	NoPod   bool   `json:"noPod,omitempty"`
	code    int    // HTTP
}

func refusal(code int, text string) failure {
	return failure{Version: Version, Error: text, code: code}
}

func (s *Server) send(w http.ResponseWriter, answer any) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(answer)
	w.Header().Set("Content-Type", "application/json")
	switch f, failed := answer.(failure); {
	case failed:
		w.WriteHeader(f.code)
	case err != nil:
		s.send(w, refusal(http.StatusInternalServerError, fmt.Sprintf("encode response: %v", err)))
		return
	case b.Len() > s.limit:
		s.send(w, refusal(http.StatusInternalServerError, fmt.Sprintf("the response has %d bytes; the limit is %d", b.Len(), s.limit)))
		return
	}
	if _, err := b.WriteTo(w); err != nil {
		s.log.Debug("debug client disconnected", "err", err)
	}
}
