// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// route parses /api/v1/… and /apis/<group>/<version>/… paths.
func route(r *http.Request) (Request, bool) {
	segments := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	switch {
	case len(segments) > 2 && segments[0] == "api":
		segments = segments[2:]
	case len(segments) > 3 && segments[0] == "apis":
		segments = segments[3:]
	default:
		return Request{}, false
	}
	req := Request{Labels: r.URL.Query().Get("labelSelector"), Fields: r.URL.Query().Get("fieldSelector")}
	if segments[0] == "namespaces" && len(segments) > 2 {
		req.Namespace, segments = segments[1], segments[2:]
	}
	for i, field := range []*string{&req.Resource, &req.Name, &req.Subresource} {
		if i < len(segments) {
			*field = segments[i]
		}
	}
	req.Verb = verb(r, req.Name)
	return req, len(segments) <= 3
}

func verb(r *http.Request, name string) string {
	watch := r.URL.Query().Get("watch")
	switch r.Method {
	case http.MethodGet:
		switch {
		case name != "":
			return "get"
		case watch == "true" || watch == "1":
			return "watch"
		}
		return "list"
	case http.MethodPost:
		return "create"
	case http.MethodPatch:
		return "patch"
	case http.MethodPut:
		return "update"
	case http.MethodDelete:
		return "delete"
	}
	return "other"
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	req, ok := route(r)
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	req.Body, req.Time = string(asJSON(body)), time.Now()
	s.mu.Lock()
	n := len(s.requests)
	s.requests = append(s.requests, req)
	close(s.changed)
	s.changed = make(chan struct{})
	allowed := s.tokens == nil || slices.Contains(s.tokens, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	ok = ok && !s.withheld[req.Resource]
	refusesStream := (s.unstreamed || s.lacksEtcd) && r.URL.Query().Has("sendInitialEvents")
	enc := s.encoderFor(req, r)
	w = paddingWriter{w, s.padding}
	s.mu.Unlock()

	f := s.fault(req)
	if s.misbehave(f, w, r) {
		return
	}
	code, answer := http.StatusNotFound, any(nil)
	switch {
	case !allowed:
		code, answer = statusObject(http.StatusUnauthorized, "Unauthorized")
	case ok && refusesStream:
		code, answer = statusObject(http.StatusUnprocessableEntity, "sendInitialEvents is forbidden")
	case ok && req.Verb == "watch":
		s.watch(w, r, req, enc)
		return
	case ok:
		code, answer = s.handle(req, r)
	}
	s.mu.Lock()
	if n < len(s.requests) {
		s.requests[n].Code = code
	}
	s.mu.Unlock()
	if f.DropAfter {
		panic(http.ErrAbortHandler)
	}
	respond(w, enc, code, answer)
}

func respond(w http.ResponseWriter, enc encoder, code int, answer any) {
	switch answer := answer.(type) {
	case nil:
		http.Error(w, "404 page not found", code)
	case page:
		w.Header().Set("Content-Type", enc.contentType())
		_, _ = w.Write(enc.page(answer))
	default:
		write(w, code, answer)
	}
}

// handle returns the status code and body for a request without a fault.
func (s *Server) handle(req Request, r *http.Request) (int, any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := key{req.Resource, req.Namespace, req.Name}
	o, exists := s.objects[k]
	switch {
	case req.Verb == "list":
		return s.list(req, r.URL.Query())
	case req.Verb == "create":
		return s.create(req)
	case !exists:
		return statusObject(http.StatusNotFound, fmt.Sprintf("%s %q not found", req.Resource, req.Name))
	case req.Verb == "get":
		return http.StatusOK, o
	case req.Verb == "delete":
		return s.deleteUnchanged(req, k, o)
	case req.Verb == "update":
		return s.update(req, o)
	case req.Verb == "patch" && r.Header.Get("Content-Type") == "application/json-patch+json":
		return s.patch(req, o)
	case req.Verb == "patch" && r.Header.Get("Content-Type") == "application/merge-patch+json":
		return s.merge(req, o)
	case req.Verb == "patch" && r.Header.Get("Content-Type") == "application/apply-patch+yaml":
		return s.apply(req, o)
	}
	return statusObject(http.StatusMethodNotAllowed, "verb is not served")
}

func (s *Server) create(req Request) (int, any) {
	o, err := decode([]byte(req.Body))
	if err != nil {
		return statusObject(http.StatusBadRequest, err.Error())
	}
	meta, _ := o["metadata"].(map[string]any)
	if prefix, ok := meta["generateName"].(string); ok && meta["name"] == nil {
		meta["name"] = prefix + strconv.Itoa(s.version)
	}
	name, _ := meta["name"].(string)
	if namespace, _ := meta["namespace"].(string); name == "" || namespace != req.Namespace {
		return statusObject(http.StatusUnprocessableEntity, "metadata.name and namespace are needed")
	}
	if _, exists := s.objects[key{req.Resource, req.Namespace, name}]; exists {
		return statusObject(http.StatusConflict, fmt.Sprintf("%s %q already exists", req.Resource, name))
	}
	return http.StatusCreated, s.objects[s.store(req.Resource, o)]
}

func (s *Server) patch(req Request, o map[string]any) (int, any) {
	changed := clone(o)
	if err := patch(changed, []byte(req.Body)); err != nil {
		return statusObject(http.StatusUnprocessableEntity, err.Error())
	}
	return s.replace(req, o, changed)
}

// update replaces an object with the request body.
func (s *Server) update(req Request, o map[string]any) (int, any) {
	changed, err := decode([]byte(req.Body))
	if err != nil {
		return statusObject(http.StatusBadRequest, err.Error())
	}
	if meta, _ := changed["metadata"].(map[string]any); req.Resource == "endpointslices" && meta != nil && meta["resourceVersion"] == nil {
		old := o["metadata"].(map[string]any) // the API server allows an unconditional update of this kind
		meta["uid"], meta["resourceVersion"] = old["uid"], old["resourceVersion"]
	}
	return s.replace(req, o, changed)
}

// deleteUnchanged deletes o unless the request's precondition names another resource version.
func (s *Server) deleteUnchanged(req Request, k key, o map[string]any) (int, any) {
	var options struct {
		Preconditions struct{ ResourceVersion string }
	}
	_ = json.Unmarshal([]byte(req.Body), &options) // the body is optional
	if meta, _ := o["metadata"].(map[string]any); options.Preconditions.ResourceVersion != "" && options.Preconditions.ResourceVersion != meta["resourceVersion"] {
		return statusObject(http.StatusConflict, "the object has been modified")
	}
	s.drop(k)
	return http.StatusOK, o
}

// replace stores the parts of changed that the request may modify.
func (s *Server) replace(req Request, o, changed map[string]any) (int, any) {
	old, _ := o["metadata"].(map[string]any)
	meta, _ := changed["metadata"].(map[string]any)
	switch {
	case meta == nil || meta["uid"] != old["uid"] || meta["name"] != old["name"] || meta["namespace"] != old["namespace"]:
		return statusObject(http.StatusUnprocessableEntity, "metadata.uid, name and namespace are immutable")
	case meta["resourceVersion"] != old["resourceVersion"]:
		return statusObject(http.StatusConflict, "the object has been modified")
	}
	switch req.Subresource { // both the main resource and status can change metadata
	case "status":
		changed["spec"] = o["spec"]
	case "":
		if req.Resource != "vminetworkreports" { // its CRD has no status subresource
			changed["status"] = o["status"]
		}
	default:
		return statusObject(http.StatusNotFound, "no such subresource")
	}
	for _, part := range []string{"spec", "status"} {
		if changed[part] == nil {
			delete(changed, part)
		}
	}
	return http.StatusOK, s.objects[s.store(req.Resource, changed)]
}

// statusObject builds a failure in the API server's format.
func statusObject(code int, message string) (int, any) {
	reasons := map[int]string{
		400: "BadRequest", 401: "Unauthorized", 403: "Forbidden", 404: "NotFound", 405: "MethodNotAllowed",
		409: "Conflict", 410: "Expired", 422: "Invalid", 429: "TooManyRequests", 500: "InternalError", 503: "ServiceUnavailable", 504: "Timeout",
	}
	if code == http.StatusConflict && strings.HasSuffix(message, "already exists") {
		reasons[code] = "AlreadyExists"
	}
	return code, map[string]any{
		"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reasons[code], "message": message,
	}
}

func write(w http.ResponseWriter, code int, o any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(o)
}
