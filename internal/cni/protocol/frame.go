// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// HeaderSize is the size of a frame's length prefix.
const HeaderSize = 4

// BodySize decodes a frame's length prefix.
func BodySize(header [HeaderSize]byte) int64 { return int64(binary.BigEndian.Uint32(header[:])) }

// Framing errors.
var (
	// ErrTooLarge means that a message exceeds MaxMessage.
	ErrTooLarge = errors.New("message is larger than 32 MiB")
	// ErrGarbage means that a frame is not JSON of the expected shape.
	ErrGarbage = errors.New("malformed planner message")
)

// Write sends v as one frame, in one call of w.Write.
func Write(w io.Writer, v any) error {
	var buf bytes.Buffer
	buf.Write(make([]byte, HeaderSize))
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false) // keep raw values as they were written
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	return writeFrame(w, buf.Bytes())
}

// writeFrame fills in the header that frame begins with, and sends it.
func writeFrame(w io.Writer, frame []byte) error {
	size := len(frame) - HeaderSize
	if size > MaxMessage {
		return fmt.Errorf("send message of %d bytes: %w", size, ErrTooLarge)
	}
	binary.BigEndian.PutUint32(frame, uint32(size))
	if _, err := w.Write(frame); err != nil {
		return fmt.Errorf("send message: %w", err)
	}
	return nil
}

// Read decodes one frame into v. It returns io.EOF between frames and wraps io.ErrUnexpectedEOF inside
// one. The stream remains usable after ErrGarbage, but not after ErrTooLarge.
func Read(r io.Reader, v any) error {
	var header [HeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		if errors.Is(err, io.EOF) {
			return err
		}
		return fmt.Errorf("receive message: %w", err)
	}
	size := BodySize(header)
	if size > MaxMessage {
		return fmt.Errorf("receive message of %d bytes: %w", size, ErrTooLarge)
	}
	// Grow the buffer as data arrives, so that a header alone cannot allocate 32 MiB.
	var body bytes.Buffer
	if _, err := io.CopyN(&body, r, size); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return fmt.Errorf("receive message: %w", err)
	}
	if err := json.Unmarshal(body.Bytes(), v); err != nil {
		return fmt.Errorf("decode message: %w: %w", ErrGarbage, err)
	}
	return nil
}
