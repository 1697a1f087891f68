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

// notBooleans says what is wrong with raw, which is no object of booleans: its first entry that is
// something else, or all of it.
func notBooleans(raw json.RawMessage) error {
	var all map[string]json.RawMessage
	if json.Unmarshal(raw, &all) == nil {
		for _, name := range slices.Sorted(maps.Keys(all)) {
			var v bool
			if json.Unmarshal(all[name], &v) != nil {
				return fmt.Errorf("%s is %s, true or false is needed", cnierr.Quote(name), describe(all[name]))
			}
		}
	}
	return fmt.Errorf("is %s, an object of booleans is needed", describe(raw))
}

func setCapabilities(c *Conf, raw json.RawMessage) error {
	var all map[string]bool
	if json.Unmarshal(raw, &all) != nil {
		return notBooleans(raw)
	}
	c.Capabilities = all
	return nil
}

// attachments reads the runtime's list for GC.
func attachments(raw json.RawMessage) ([]ValidAttachment, error) {
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		return nil, fmt.Errorf("is %s, an array of objects is needed", describe(raw))
	}
	all := make([]ValidAttachment, len(list))
	for i, entry := range list {
		var wrong *json.UnmarshalTypeError
		err := json.Unmarshal(entry, &all[i])
		switch {
		case errors.As(err, &wrong) && wrong.Field != "":
			return nil, fmt.Errorf("[%d].%s is a %s, a string is needed", i, wrong.Field, wrong.Value)
		case err != nil:
			return nil, fmt.Errorf("[%d] is %s, an object is needed", i, describe(entry))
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
