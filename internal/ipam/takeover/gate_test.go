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
			{"before the import", answers{404, 200, ""}, 0, false, false, false},
			{"unreadable CRD", answers{404, 403, ""}, maxAge, false, false, true},
			{"importing", answers{200, 404, "importing"}, 0, false, false, false},
			{"imported", answers{200, 200, "imported"}, maxAge, true, true, false},
			{"cached", answers{500, 500, ""}, maxAge / 2, true, true, false},
			{"unreadable binding", answers{403, 404, ""}, maxAge, false, true, true},
			{"still imported", answers{200, 404, "imported"}, 0, true, true, false},
			{"exporting", answers{200, 200, "exporting"}, maxAge, false, false, false},
			{"no whereabouts", answers{404, 404, ""}, maxAge, true, true, false},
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
