// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package realistic

import (
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// A fieldSet is the tree in which the API server records the fields of a manager.
type fieldSet map[string]fieldSet

// managedFields gives all fields of an object to one manager.
func managedFields(object metav1.Object, manager string) []metav1.ManagedFieldsEntry {
	content, _ := runtime.DefaultUnstructuredConverter.ToUnstructured(object) // never fails for an API type
	raw, _ := json.Marshal(fieldsOf(content))

	entry := metav1.ManagedFieldsEntry{
		Manager:    manager,
		Operation:  metav1.ManagedFieldsOperationUpdate,
		APIVersion: "v1",
		FieldsType: "FieldsV1",
		FieldsV1:   &metav1.FieldsV1{},
	}
	_ = entry.FieldsV1.UnmarshalJSON(raw) // only copies
	return []metav1.ManagedFieldsEntry{entry}
}

// fieldsOf takes decoded JSON. It treats a list as atomic unless its items have a name or a type.
func fieldsOf(value any) fieldSet {
	set := fieldSet{}
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			set["f:"+name] = fieldsOf(member)
		}
	case []any:
		for _, item := range value {
			members, _ := item.(map[string]any)
			for _, key := range []string{"name", "type"} {
				if members[key] != nil {
					set[fmt.Sprintf("k:{%q:%q}", key, members[key])] = fieldsOf(item)
				}
			}
		}
	}

	if len(set) > 0 {
		set["."] = fieldSet{}
	}
	return set
}
