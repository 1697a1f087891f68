// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/weftnet/weft/internal/kube/rest"
)

// Select returns the objects, given as JSON, that match a query's namespace and selectors. It is for stand-ins that
// hold objects which a Server would refuse.
func Select(q rest.Query, objects ...string) (selected []rest.Object, _ error) {
	by, err := newSelector(q.Labels, q.Fields)
	if err != nil {
		return nil, err
	}

	for _, text := range objects {
		var object rest.Object
		var content map[string]any
		if err := errors.Join(json.Unmarshal([]byte(text), &object), json.Unmarshal([]byte(text), &content)); err != nil {
			return nil, err
		}
		inNamespace := q.Namespace == "" || q.Namespace == object.Meta.Namespace
		if inNamespace && by.matches(content) {
			selected = append(selected, object)
		}
	}
	return selected, nil
}

// Page returns the response to a list request for the objects, given as JSON.
func Page(request *url.URL, objects ...string) ([]byte, error) {
	query := request.Query()
	q := rest.Query{Labels: query.Get("labelSelector"), Fields: query.Get("fieldSelector")}
	if _, below, namespaced := strings.Cut(request.Path, "/namespaces/"); namespaced {
		q.Namespace, _, _ = strings.Cut(below, "/")
	}
	selected, err := Select(q, objects...)
	if err != nil {
		return nil, err
	}

	list := metav1.List{Kind: "List", Items: []runtime.RawExtension{}}
	start, _ := strconv.Atoi(query.Get("continue")) // both are 0 if they are missing
	limit, _ := strconv.Atoi(query.Get("limit"))
	selected = selected[start:]
	if limit > 0 && limit < len(selected) {
		selected = selected[:limit]
		list.Continue = strconv.Itoa(start + limit)
	}
	for _, object := range selected {
		list.Items = append(list.Items, runtime.RawExtension{Raw: object.Raw})
	}
	return json.Marshal(list)
}

// A selector holds the label and field selectors of a request.
type selector struct {
	labels labels.Selector
	fields fields.Selector
}

func newSelector(ofLabels, ofFields string) (selector, error) {
	byLabel, errLabel := labels.Parse(ofLabels)
	byField, errField := fields.ParseSelector(ofFields)
	if err := errors.Join(errLabel, errField); err != nil {
		return selector{labels.Nothing(), fields.Nothing()}, fmt.Errorf("invalid selector: %w", err)
	}
	return selector{byLabel, byField}, nil
}

// matches is false for a nil object.
func (s selector) matches(o map[string]any) bool {
	values := fields.Set{}
	for _, r := range s.fields.Requirements() {
		values[r.Field], _, _ = unstructured.NestedString(o, strings.Split(r.Field, ".")...) // a missing field is empty
	}
	if o == nil || !s.fields.Matches(values) {
		return false
	}
	return s.labels.Empty() || s.labels.Matches(labels.Set((&unstructured.Unstructured{Object: o}).GetLabels()))
}
