// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

const addedEvent = `{"type":"ADDED","object":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"}}}`

// eventDecoders returns the decoder of Weft, and that of client-go.
func eventDecoders() (ours, theirs runtime.Decoder) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)

	decoder := func(codecs runtime.NegotiatedSerializer) runtime.Decoder {
		info, _ := runtime.SerializerInfoForMediaType(codecs.SupportedMediaTypes(), runtime.ContentTypeJSON)
		return info.StreamSerializer.Serializer
	}
	return decoder(newCodecs(scheme)), decoder(serializer.NewCodecFactory(scheme))
}

func decodeEvent(decoder runtime.Decoder, text string) (event metav1.WatchEvent, ok bool) {
	_, _, err := decoder.Decode([]byte(text), nil, &event)
	return event, err == nil
}

func TestWatchEventsDecodeAsInClientGo(t *testing.T) {
	ours, theirs := eventDecoders()

	for _, c := range []struct {
		name, text string
		valid      bool
	}{
		{"an object", addedEvent, true},
		{"an error", `{"type":"ERROR","object":{"kind":"Status","code":410}}`, true},
		{"the object first, with spaces", "{ \"object\": { \"a\" : 1 },\n\"type\": \"DELETED\" }", true},
		{"no object", `{"type":"BOOKMARK","object":null}`, true},
		{"other keys", `{"type":"ADDED","Type":"DELETED","new":[1],"object":{}}`, true},
		{"a key twice", `{"type":"ADDED","object":{"a":1,"a":2}}`, true},
		{"invalid UTF-8", "{\"type\":\"ADDED\",\"object\":{\"a\":\"\xff\\ud800\"}}", true},
		{"a large number", `{"type":"ADDED","object":{"a":1e999}}`, true},
		{"a number as the type", `{"type":1,"object":{}}`, false},
		{"a list", `[]`, false},
		{"half an event", addedEvent[:40], false},
	} {
		t.Run(c.name, func(t *testing.T) {
			want, theirsOK := decodeEvent(theirs, c.text)
			got, oursOK := decodeEvent(ours, c.text)

			assert.Equal(t, c.valid, theirsOK)
			assert.Equal(t, c.valid, oursOK)
			if c.valid {
				assert.Equal(t, want, got)
			}
		})
	}
}

func TestWatchEventsTakeFewerAllocationsThanInClientGo(t *testing.T) {
	ours, theirs := eventDecoders()
	allocations := func(decoder runtime.Decoder) float64 {
		return testing.AllocsPerRun(200, func() { decodeEvent(decoder, addedEvent) })
	}

	assert.Less(t, allocations(ours), allocations(theirs))
}
