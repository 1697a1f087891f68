// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
)

var errTest = errors.New("test failed")

// patchOp is an operation of a JSON patch.
type patchOp struct {
	Op    string           `json:"op"`
	Path  string           `json:"path"`
	Value *json.RawMessage `json:"value"`
}

// patch applies a JSON patch (test, add, replace and remove on object members) to o. As in the API
// server, a missing parent is an error and a test for null passes on an absent member.
func patch(o map[string]any, body []byte) error {
	var ops []patchOp
	if err := json.Unmarshal(body, &ops); err != nil {
		return fmt.Errorf("decode patch: %w", err)
	}
	for _, op := range ops {
		if err := op.apply(o); err != nil {
			return fmt.Errorf("%s %s: %w", op.Op, op.Path, err)
		}
	}
	return nil
}

func (p patchOp) apply(o map[string]any) error {
	names := strings.Split(p.Path, "/")
	if len(names) < 2 || names[0] != "" {
		return errors.New("path does not point to a member")
	}
	names = names[1:]
	for i, n := range names {
		names[i] = strings.NewReplacer("~1", "/", "~0", "~").Replace(n)
	}

	for _, n := range names[:len(names)-1] {
		inner, ok := o[n].(map[string]any)
		if !ok {
			return fmt.Errorf("there is no %q", n)
		}
		o = inner
	}
	last := names[len(names)-1]

	var value any
	if p.Value != nil {
		wrapped, err := decode([]byte(`{"v":` + string(*p.Value) + `}`))
		if err != nil {
			return err
		}
		value = wrapped["v"]
	}

	old, exists := o[last]
	switch p.Op {
	case "test":
		if !reflect.DeepEqual(old, value) {
			return errTest
		}
	case "add":
		o[last] = value
	case "replace", "remove":
		if !exists {
			return errors.New("member does not exist")
		}
		if p.Op == "remove" {
			delete(o, last)
		} else {
			o[last] = value
		}
	default:
		return errors.New("operation is not known")
	}
	return nil
}
