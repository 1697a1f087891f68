// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package tenant

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEmptyListStillAdmitsNobodyInACopiedNAD(t *testing.T) {
	copied := RulesOf(map[string]string{NamespacesAnnotation: ""}).Annotations()
	if err := RulesOf(copied).Admit("default"); err == nil {
		t.Errorf("the annotations %v admit a namespace, want none", copied)
	}
}

func TestNetworkAdmitsOnlyTheListedNamespaces(t *testing.T) {
	for name, tt := range map[string]struct {
		annotations map[string]string
		admitted    bool
	}{
		"no list":                    {nil, true},
		"listed after a comma":       {map[string]string{NamespacesAnnotation: "web,shop"}, true},
		"listed between white space": {map[string]string{NamespacesAnnotation: "web, shop\n"}, true},
		"part of a listed name":      {map[string]string{NamespacesAnnotation: "web,shop-test"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			err := RulesOf(tt.annotations).Admit("shop")

			if tt.admitted {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, `does not list namespace "shop"`)
			}
		})
	}
}

func TestRequestsStayForbiddenInACopiedNAD(t *testing.T) {
	copied := RulesOf(map[string]string{ForbiddenAnnotation: "ips, mac"}).Annotations()

	got, err := RulesOf(copied).Forbidden()

	require.NoError(t, err)
	assert.Equal(t, []Request{IPs, MAC}, got)
}

func TestMisspeltRequestIsAnError(t *testing.T) {
	_, err := RulesOf(map[string]string{ForbiddenAnnotation: "mac,ip"}).Forbidden()

	assert.ErrorContains(t, err, `"ip" is not one of`)
}
