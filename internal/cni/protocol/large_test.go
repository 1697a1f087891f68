// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// largeResponse has n networks that share a configuration of size bytes.
func largeResponse(n, size int) Response {
	conf := bytes.Repeat([]byte("x"), size)
	p := &plan.Plan{PodName: `"attachments":[]`, Warnings: []cnierr.Warning{{Text: `a "<b>" "attachments":[]`}}}
	for i := range n {
		p.Attachments = append(p.Attachments, plan.Attachment{
			Network:       fmt.Sprint("net", i),
			Args:          "K=<&>",
			RuntimeConfig: map[string]json.RawMessage{"a": json.RawMessage(`{"attachments":[]}`)},
			Conf:          netconf.Network{Name: "n", Plugins: []netconf.Plugin{{Type: "pb", Conf: conf}}},
		})
	}
	return Response{Version: 1, RequestID: "r", Plan: p, Report: true}
}

// Encoding in parts gives the same message, in a single write and a single buffer.
func TestLargeResponse(t *testing.T) {
	for _, size := range []int{1 << 10, 1 << 20} {
		res := largeResponse(4, size)
		var buf, whole bytes.Buffer
		calls := 0
		if err := writeResponse(writer(func(p []byte) (int, error) { calls++; return buf.Write(p) }), res); err != nil || calls != 1 {
			t.Fatal(err, calls)
		}
		if err := Write(&whole, res); err != nil {
			t.Fatal(err)
		}
		var got, want Response
		if err := Read(&buf, &got); err != nil || buf.Len() != 0 {
			t.Fatal(err)
		}
		if err := Read(&whole, &want); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(want, got) { // cmp takes minutes for a MiB
			t.Errorf("of %d bytes each: they differ", size)
		}
	}
	// Growing the buffer would briefly double its memory.
	_ = writeResponse(writer(func(p []byte) (int, error) {
		if cap(p) > len(p)+len(p)/8 {
			t.Errorf("a frame of %d bytes is in a buffer of %d", len(p), cap(p))
		}
		return len(p), nil
	}), largeResponse(4, 1<<20))
}

// Written is called once, even if the write fails.
func TestWritten(t *testing.T) {
	for name, fails := range map[string]bool{"written": false, "broken": true} {
		calls := 0
		out := writer(func(p []byte) (int, error) {
			if calls > 0 {
				t.Errorf("%s: Written called before", name)
			}
			if fails {
				return 0, io.ErrClosedPipe
			}
			return len(p), nil
		})
		in := frames(`{"version":1,"requestID":"r","verb":"plan","plan":{}}`)
		err := Serve(bytes.NewReader([]byte(in)), out, func(Request) Response {
			return Response{Plan: &plan.Plan{}, Written: func() { calls++ }}
		})
		if calls != 1 || (err != nil) != fails {
			t.Errorf("%s: Written called %d times, %v", name, calls, err)
		}
	}
}

type writer func([]byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }
