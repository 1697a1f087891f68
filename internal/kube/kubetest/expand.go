// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
)

// A Message is an object of a built-in kind.
type Message interface{ Marshal() ([]byte, error) }

// An Expander turns the JSON of a stored object into the object that clients get.
type Expander func(stored []byte) Message

// Expand makes the lists and watches of a resource send what expand returns, in protobuf if the client prefers that.
// The server can thus hold a large cluster as small objects. Selectors see only what is stored.
func (s *Server) Expand(resource string, expand Expander) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expanders[resource] = expand
}

// An encoder writes the pages and watch events for one request.
type encoder struct {
	expand   Expander // may be nil
	protobuf bool
}

// encoderFor needs the lock.
func (s *Server) encoderFor(req Request, r *http.Request) encoder {
	expand := s.expanders[req.Resource]
	return encoder{expand, expand != nil && strings.HasPrefix(r.Header.Get("Accept"), runtime.ContentTypeProtobuf+",")}
}

func (e encoder) contentType() string {
	if e.protobuf {
		return runtime.ContentTypeProtobuf
	}
	return runtime.ContentTypeJSON
}

func (e encoder) object(o map[string]any) []byte {
	stored := must(json.Marshal(o))
	switch {
	case e.expand == nil:
		return stored
	case e.protobuf:
		return must(e.expand(stored).Marshal())
	}
	return must(json.Marshal(e.expand(stored)))
}

func (e encoder) page(p page) []byte {
	items := make([][]byte, len(p.items))
	for i, o := range p.items {
		items[i] = e.object(o)
	}
	if !e.protobuf {
		return fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":%s,"items":[%s]}`,
			p.APIVersion, p.Kind, must(json.Marshal(p.metadata)), bytes.Join(items, []byte(",")))
	}

	list := appendField(nil, 1, must(p.metadata.Marshal()))
	for _, item := range items {
		list = appendField(list, 2, item)
	}
	return envelope(p.TypeMeta, list)
}

func (e encoder) event(eventType, resource string, o map[string]any) []byte {
	if !e.protobuf {
		return fmt.Appendf(nil, `{"type":%q,"object":%s}`+"\n", eventType, e.object(o))
	}

	event := metav1.WatchEvent{Type: eventType}
	event.Object.Raw = envelope(runtime.TypeMeta{APIVersion: apiVersion(resource), Kind: kind(resource)}, e.object(o))
	frame := must(event.Marshal())
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)
}

// appendField appends a protobuf field that has a length.
func appendField(message []byte, number byte, value []byte) []byte {
	message = append(message, number<<3|2)
	message = binary.AppendUvarint(message, uint64(len(value)))
	return append(message, value...)
}

const protobufMagic = "k8s\x00"

func envelope(kind runtime.TypeMeta, message []byte) []byte {
	return append([]byte(protobufMagic), must((&runtime.Unknown{TypeMeta: kind, Raw: message}).Marshal())...)
}

// writtenKinds decodes the kinds that the operator writes in protobuf.
var writtenKinds = sync.OnceValue(func() runtime.Decoder {
	scheme := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(corev1.AddToScheme, discoveryv1.AddToScheme, eventsv1.AddToScheme, admissionv1.AddToScheme)
	_ = groups.AddToScheme(scheme) // never fails
	return protobuf.NewSerializer(scheme, scheme)
})

// asJSON converts the body of a request, if that is protobuf of a known kind.
func asJSON(body []byte) []byte {
	o, _, err := writtenKinds().Decode(body, nil, nil)
	if err != nil {
		return body
	}
	return must(json.Marshal(o))
}

// must is for the encoding of objects that came out of a decoder.
func must(encoded []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return encoded
}
