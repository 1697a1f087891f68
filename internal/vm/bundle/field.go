// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bundle

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"github.com/weftnet/weft/internal/errtext"
)

// decodeField decodes the value of key as json.Unmarshal does, and starts an error with the full path of its field.
// json.Unmarshal would omit the path to a type that decodes itself, such as a VMI's spec.
func decodeField[T any](key string, raw json.RawMessage, into *T) error {
	err := jsonv2.Unmarshal(raw, into, json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	if err == nil {
		return nil
	}
	outer, ok := errors.AsType[*jsonv2.SemanticError](err)
	if !ok {
		return fmt.Errorf("%s: %w", key, err)
	}

	field := strings.ReplaceAll(string(outer.JSONPointer), "/", ".")
	if inner, ok := errors.AsType[*json.UnmarshalTypeError](outer.Err); ok {
		return fmt.Errorf("%s: wrong type: got %s", errtext.Path(key, field, inner.Field), inner.Value)
	}
	if outer.Err != nil {
		return fmt.Errorf("%s: %w", errtext.Path(key, field), outer.Err)
	}
	return fmt.Errorf("%s: wrong type: got %s", errtext.Path(key, field), kindName(outer.JSONKind))
}

func kindName(kind jsontext.Kind) string {
	switch kind {
	case jsontext.KindBeginObject:
		return "object"
	case jsontext.KindBeginArray:
		return "array"
	case jsontext.KindTrue, jsontext.KindFalse:
		return "bool"
	default:
		return kind.String()
	}
}
