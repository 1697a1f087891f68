// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package facts

import (
	"encoding/json"
	"errors"
)

// NADConfig returns the spec.config of a NetworkAttachmentDefinition in JSON, or "" if it has none.
func NADConfig(object []byte) (string, error) {
	var nad struct{ Spec struct{ Config string } }
	if json.Unmarshal(object, &nad) != nil {
		return "", errors.New("is not a string")
	}
	return nad.Spec.Config, nil
}
