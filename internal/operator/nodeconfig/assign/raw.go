// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign

import (
	"fmt"
	"maps"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/json"

	"github.com/weftnet/weft/api/v2alpha1"
)

// Spec is an unstructured spec, which can hold fields from newer API versions.
type Spec = map[string]any

// Raw converts a typed spec.
func Raw(spec *v2alpha1.CiliumNetworkDriverNodeConfigSpec) (Spec, error) {
	raw, err := runtime.DefaultUnstructuredConverter.ToUnstructured(spec)
	if err != nil {
		return nil, fmt.Errorf("encode a spec: %w", err)
	}
	return raw, nil
}

// Typed converts the known fields of raw.
func Typed(raw Spec) (*v2alpha1.CiliumNetworkDriverNodeConfigSpec, error) {
	spec := &v2alpha1.CiliumNetworkDriverNodeConfigSpec{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw, spec); err != nil {
		return nil, fmt.Errorf("read a spec: %w", err)
	}
	return spec, nil
}

// ParseAdopted parses the Adopted annotation.
func ParseAdopted(annotation string) (Spec, error) {
	raw := Spec{}
	if err := json.Unmarshal([]byte(annotation), &raw); err != nil {
		return nil, fmt.Errorf("read annotation %s: %w", Adopted, err)
	}
	return raw, nil
}

// Overlay replaces the known fields of stored with other. Unknown fields are kept, except inside
// lists, which are replaced whole.
func Overlay(stored, other Spec) (Spec, error) {
	typed, err := Typed(stored)
	if err != nil {
		return nil, err
	}
	known, err := Raw(typed)
	if err != nil {
		return nil, err
	}
	return overlay(stored, known, other), nil
}

func overlay(stored, known, other Spec) Spec {
	out := maps.Clone(other)
	if out == nil {
		out = Spec{}
	}
	for field, value := range stored {
		of, isKnown := known[field]
		_, wanted := other[field]
		if !isKnown { // or empty, which is harmless to keep
			if !wanted {
				out[field] = value
			}
			continue
		}
		inner, isObject := value.(Spec)
		if !isObject {
			continue
		}
		of2, _ := of.(Spec)
		other2, _ := other[field].(Spec)
		if merged := overlay(inner, of2, other2); wanted || len(merged) > 0 {
			out[field] = merged
		}
	}
	return out
}
