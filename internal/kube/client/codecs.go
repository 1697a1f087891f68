// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

// newCodecs returns client-go's codecs for a scheme, with a faster decoder for watch events in JSON.
func newCodecs(scheme *runtime.Scheme) runtime.NegotiatedSerializer {
	codecs := serializer.NewCodecFactory(scheme).WithoutConversion()

	info, _ := runtime.SerializerInfoForMediaType(codecs.SupportedMediaTypes(), runtime.ContentTypeJSON) // always present
	info.StreamSerializer.Serializer = eventSerializer{info.StreamSerializer.Serializer}
	return codecs
}

// eventSerializer splits a watch event into its type and the text of its object, in one pass. client-go's serializer
// reads the event several times for that, which is a third of the work of decoding a list of small custom resources.
type eventSerializer struct{ runtime.Serializer }

// Decode implements runtime.Decoder. It leaves the judgement of the object's keys and strings to the object's decoder.
func (eventSerializer) Decode(data []byte, _ *schema.GroupVersionKind, event runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	return event, nil, jsonv2.Unmarshal(data, event, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}
