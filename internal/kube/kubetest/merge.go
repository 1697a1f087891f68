// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import "net/http"

// merge applies a JSON merge patch.
func (s *Server) merge(req Request, o map[string]any) (int, any) {
	patch, err := decode([]byte(req.Body))
	if err != nil {
		return statusObject(http.StatusBadRequest, err.Error())
	}
	return s.replace(req, o, merged(clone(o), patch))
}

func merged(into, patch map[string]any) map[string]any {
	if into == nil {
		into = map[string]any{}
	}
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(into, name)
		case map[string]any:
			old, _ := into[name].(map[string]any)
			into[name] = merged(old, value)
		default:
			into[name] = value
		}
	}
	return into
}
