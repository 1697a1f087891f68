// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"

	"github.com/weftnet/weft/internal/cni/plan"
)

const (
	// largePlan is the total configuration size from which a plan is encoded in parts.
	largePlan = 256 << 10
	// otherBytes is a generous estimate of an attachment's size without its configuration.
	otherBytes = 1 << 10
)

// writeResponse is like Write, but encodes a large plan one attachment at a time into a preallocated
// frame. encoding/json buffers a whole value, which would double the agent's memory use.
func writeResponse(w io.Writer, res Response) error {
	if res.Plan == nil || res.Plan.ConfBytes() < largePlan {
		return Write(w, res)
	}

	whole := *res.Plan
	shell := whole
	shell.Attachments = []plan.Attachment{}
	res.Plan = &shell
	outer, err := json.Marshal(res)
	if err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	// This cannot match elsewhere: strings have their quotes escaped, and no raw JSON remains.
	before, after, ok := bytes.Cut(outer, []byte(`"attachments":[]`))
	if !ok {
		return fmt.Errorf("encode message: a plan has no attachments")
	}

	var buf bytes.Buffer
	buf.Grow(HeaderSize + len(outer) + base64.StdEncoding.EncodedLen(whole.ConfBytes()) + overhead(whole.Attachments))
	buf.Write(make([]byte, HeaderSize))
	buf.Write(before)
	buf.WriteString(`"attachments":[`)

	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	for i := range whole.Attachments {
		if i > 0 {
			buf.WriteByte(',')
		}
		if err := enc.Encode(&whole.Attachments[i]); err != nil {
			return fmt.Errorf("encode message: %w", err)
		}
		if buf.Len() > HeaderSize+MaxMessage {
			break // writeFrame rejects it
		}
	}
	buf.WriteByte(']')
	buf.Write(after)
	return writeFrame(w, buf.Bytes())
}

// overhead estimates the encoded size of attachments without their configurations.
func overhead(all []plan.Attachment) int {
	size := 0
	for i := range all {
		size += otherBytes + len(all[i].Args) + otherBytes*len(all[i].Conf.Plugins)/4
		for _, value := range all[i].RuntimeConfig {
			size += len(value)
		}
	}
	return size
}
