// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/vmistatus"
)

// vmList is a fixed VMIView.
type vmList []snapshot.VM

func (l vmList) VMIs() []snapshot.VM { return l }

func (l vmList) Record(_ context.Context, namespace, name string) (json.RawMessage, error) {
	for _, one := range l {
		if one.Namespace == namespace && one.Name == name {
			return json.RawMessage(`{"vmi":{"metadata":{"name":"` + name + `"}}}`), nil
		}
	}
	return nil, errors.New("it is not on this node")
}

func aVM(namespace, name string) snapshot.VM {
	return snapshot.VM{
		Namespace: namespace,
		Name:      name,
		State:     "running",
		Agent:     "connected",
		Read:      now,
		Interfaces: []snapshot.Interface{{
			Name: "default", IP: "10.0.0.5", IPs: []string{"10.0.0.5"},
			Values:   []vmistatus.Value{{Field: "ipAddresses", Value: "10.0.0.5", Source: "pod-cache", Rule: "pod-alone"}},
			Rejected: []vmistatus.Value{},
		}},
		Warnings: []vmistatus.Warning{{Code: "stale-agent", Text: "old"}},
		Differs:  []string{"default: the status lacks it"},
	}
}

// The client receives the filtered VMIs and the unmodified bundle.
func TestVMIs(t *testing.T) {
	all := vmList{aVM("default", "web"), aVM("default", "db"), aVM("other", "web")}
	client, _, _ := serve(t, &view{node: Node{Name: "n1"}}, func(s *Server) { s.VMIs = all })
	head := Head{Version: 1, Node: "n1", Now: now}
	for _, c := range []struct {
		namespace, name string
		want            []snapshot.VM
	}{
		{"", "", all},
		{"default", "", all[:2]},
		{"", "web", []snapshot.VM{all[0], all[2]}},
		{"other", "web", all[2:]},
		{"other", "db", []snapshot.VM{}},
	} {
		got, err := client.VMIs(t.Context(), c.namespace, c.name)
		check(t, fmt.Sprintf("machines %q of namespace %q", c.name, c.namespace), got, err, &VMIsAnswer{Head: head, VMIs: c.want})
	}
	bundle, err := client.RecordVMI(t.Context(), "other", "web")
	check(t, "record", string(bundle), err, `{"vmi":{"metadata":{"name":"web"}}}`)
	if _, err := client.RecordVMI(t.Context(), "other", "db"); err == nil || !strings.Contains(err.Error(), "HTTP 404") || !strings.Contains(err.Error(), "it is not on this node") {
		t.Errorf("record of another node's machine: %v", err)
	}
}

// With vmi.mode disabled the routes fail, rather than return an empty list.
func TestVMIsOff(t *testing.T) {
	client, _, _ := serve(t, &view{}, nil)
	_, list := client.VMIs(t.Context(), "", "")
	_, record := client.RecordVMI(t.Context(), "default", "web")
	for what, err := range map[string]error{"list": list, "record": record} {
		if err == nil || !strings.Contains(err.Error(), vmisOff) {
			t.Errorf("%s: got %v, want an error that the feature is disabled", what, err)
		}
	}
}

// VMIs beyond the response size limit are counted.
func TestManyVMIs(t *testing.T) {
	var all vmList
	for i := range 50 {
		all = append(all, aVM("default", fmt.Sprint("vm", i)))
	}
	client, _, _ := serve(t, &view{}, func(s *Server) {
		s.VMIs = all
		s.limit = margin + 10*size(all[10])
	})
	got, err := client.VMIs(t.Context(), "", "")
	require.NoError(t, err)
	n := len(got.VMIs)
	assert.GreaterOrEqual(t, n, 9)
	assert.LessOrEqual(t, n, 10)
	assert.Equal(t, len(all)-n, got.LeftOut)
	assert.Equal(t, "vm0", got.VMIs[0].Name)
}
