// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// decodeCapabilities decodes an object of booleans. The error names the first invalid entry.
func decodeCapabilities(raw json.RawMessage) (map[string]bool, error) {
	entries, err := Decode[map[string]json.RawMessage](raw, "an object of booleans")
	if err != nil || entries == nil {
		return nil, err
	}
	all := make(map[string]bool, len(entries))
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if all[name], err = Decode[bool](entries[name], "true or false"); err != nil {
			return nil, fmt.Errorf("%s %w", cnierr.Quote(name), err)
		}
	}
	return all, nil
}

func setCapabilities(c *Conf, raw json.RawMessage) (err error) {
	c.Capabilities, err = decodeCapabilities(raw)
	return err
}

// attachments decodes the list of attachments that GC must keep.
func attachments(raw json.RawMessage) ([]ValidAttachment, error) {
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		return nil, fmt.Errorf("is %s, expected an array of objects", describe(raw))
	}
	all := make([]ValidAttachment, len(list))
	for i, entry := range list {
		var wrong *json.UnmarshalTypeError
		err := json.Unmarshal(entry, &all[i])
		switch {
		case errors.As(err, &wrong) && wrong.Field != "":
			return nil, fmt.Errorf("[%d].%s is a %s, expected a string", i, wrong.Field, wrong.Value)
		case err != nil:
			return nil, ElementErrorf(i, "is %s, expected an object", describe(entry))
		}
	}
	return all, nil
}

func setAttachments(c *Conf, raw json.RawMessage) error {
	list, err := attachments(raw)
	if err == nil {
		c.ValidAttachments = list
	}
	return err
}
