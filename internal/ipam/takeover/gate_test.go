// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package takeover

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
)

// answers is a transport with a status code for each of the gate's two objects.
type answers struct {
	binding, crd int
	phase        Phase
}

func (a *answers) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	// Clusters store this name, the annotation and its values, so they must never change.
	const stored = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/weft-stop-whereabouts"
	w.WriteHeader(map[string]int{stored: a.binding, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + crdName: a.crd}[r.URL.Path])
	fmt.Fprintf(w, `{"metadata":{"annotations":{"weftnet.github.io/takeover":%q}}}`, a.phase)
	return w.Result(), nil
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server answers
		file := filepath.Join(t.TempDir(), "mark")
		gate := NewGate(rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, &server), file, slog.New(slog.DiscardHandler))
		opened := 0
		gate.OnOpen = func() { opened++ }

		for _, step := range []struct {
			name              string
			server            answers
			after             time.Duration
			open, file, fails bool
		}{
			{name: "before the import", server: answers{404, 200, ""}, after: 0},
			{name: "unreadable CRD", server: answers{404, 403, ""}, after: maxAge, fails: true},
			{name: "importing", server: answers{200, 404, "importing"}, after: 0},
			{name: "imported", server: answers{200, 200, "imported"}, after: maxAge, open: true, file: true},
			{name: "cached", server: answers{500, 500, ""}, after: maxAge / 2, open: true, file: true},
			{name: "unreadable binding", server: answers{403, 404, ""}, after: maxAge, file: true, fails: true},
			{name: "still imported", server: answers{200, 404, "imported"}, after: 0, open: true, file: true},
			{name: "exporting", server: answers{200, 200, "exporting"}, after: maxAge},
			{name: "no whereabouts", server: answers{404, 404, ""}, after: maxAge, open: true, file: true},
		} {
			server = step.server
			time.Sleep(step.after)
			open, err := gate.Open(t.Context())
			_, missing := os.Stat(file)
			if open != step.open || (err != nil) != step.fails || (missing == nil) != step.file {
				t.Errorf("open %t, error %v, file %t; want %+v", open, err, missing == nil, step)
			}
		}

		if opened != 2 {
			t.Errorf("OnOpen was called %d times, want 2", opened)
		}
	})
}
