// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/kube/rest"
)

// listFunc returns the objects of a resource as JSON, given its plural and a field selector.
type listFunc func(plural, fields string) ([]string, error)

// serveAPI returns a client of an API server that lists objects, and passes access reviews to allowed.
// An error of either function becomes a 403 response with its text.
func serveAPI(t *testing.T, list listFunc, allowed func(user string, a rest.Access) (bool, error)) *rest.Client {
	t.Helper()
	answer := func(r *http.Request) (string, error) {
		if r.Method == http.MethodGet {
			items, err := list(path.Base(r.URL.Path), r.URL.Query().Get("fieldSelector"))
			return `{"kind":"List","items":[` + strings.Join(items, ",") + `]}`, err
		}
		var review struct {
			Spec struct {
				User               string
				ResourceAttributes rest.Access
			}
		}
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
			return "", err
		}
		ok, err := allowed(review.Spec.User, review.Spec.ResourceAttributes)
		return fmt.Sprintf(`{"status":{"allowed":%t}}`, ok), err
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body, err := answer(r)
		if err != nil {
			w.WriteHeader(http.StatusForbidden)
			body = fmt.Sprintf(`{"kind":"Status","code":403,"message":%q}`, err)
		}
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	client := rest.New(&rest.Config{Server: &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})
	t.Cleanup(client.Close)
	return client
}

func allowAll(string, rest.Access) (bool, error) { return true, nil }
