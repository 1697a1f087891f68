// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
)

// Event is an event that a client created.
type Event struct {
	Type, Reason, Message, Pod, UID, Component string
}

// Events returns the events of a namespace, in order of arrival. It omits the one repeat that each
// new rest.EventWindow allows, so that results do not depend on the time of day. Other repeats remain.
func (s *Server) Events(namespace string) []Event {
	var events []Event
	lastWindow := map[Event]time.Time{}
	for _, r := range s.Requests() {
		if r.Verb != "create" || r.Resource != "events" || r.Namespace != namespace || r.Code != http.StatusCreated {
			continue
		}
		var body struct {
			Type, Reason, Message string
			InvolvedObject        struct{ Name, UID string }
			Source                struct{ Component string }
			FirstTimestamp        time.Time
		}
		if json.Unmarshal([]byte(r.Body), &body) != nil {
			continue
		}
		e := Event{body.Type, body.Reason, body.Message, body.InvolvedObject.Name, body.InvolvedObject.UID, body.Source.Component}
		window := body.FirstTimestamp.Truncate(rest.EventWindow)
		if last, repeat := lastWindow[e]; !repeat || last.Equal(window) {
			events = append(events, e)
		}
		lastWindow[e] = window
	}
	return events
}
