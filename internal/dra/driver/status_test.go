// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/kubelet"
	"github.com/weftnet/weft/internal/dra/publish"
)

// Ready is Unknown before the first registration attempt and False after a failure.
func TestReadyBeforeRegistration(t *testing.T) {
	for _, c := range []struct {
		registration kubelet.Status
		status       metav1.ConditionStatus
		reason       string
	}{
		{kubelet.Status{}, metav1.ConditionUnknown, ReasonNotRegistered},
		{kubelet.Status{Attempts: 2, Err: errors.New("refused")}, metav1.ConditionFalse, ReasonNotRegistered},
		{kubelet.Status{Registered: true}, metav1.ConditionTrue, ReasonReady},
	} {
		got := conditions(statusInput{registration: c.registration})[1]
		if got.Status != c.status || got.Reason != c.reason {
			t.Errorf("%+v: %s %s, want %s %s", c.registration, got.Status, got.Reason, c.status, c.reason)
		}
	}
}

func TestReadySaysWhatIsPublished(t *testing.T) {
	two := []v2alpha1.DevicePool{{Name: "a"}, {Name: "b"}}
	both := map[string]int{"a": 1, "b": 2}

	for name, c := range map[string]struct {
		pools   []v2alpha1.DevicePool
		offered publish.Outcome
		want    string
	}{
		"every pool has devices":  {two, publish.Outcome{Devices: both}, "devices are published"},
		"one pool is empty":       {two, publish.Outcome{Devices: map[string]int{"a": 1, "b": 0}}, "pool b has no device"},
		"pools without a filter":  {two, publish.Outcome{Devices: map[string]int{}}, "pools a, b have no device"},
		"no pool":                 {nil, publish.Outcome{Devices: map[string]int{}}, "the configuration has no pool"},
		"before the first result": {two, publish.Outcome{}, "have not been published yet"},
		"publishing failed":       {two, publish.Outcome{Devices: both, Err: errors.New("refused")}, "is retried: refused"},
	} {
		ready := conditions(statusInput{registration: kubelet.Status{Registered: true}, pools: c.pools, offered: c.offered})[1]

		assert.Equal(t, metav1.ConditionTrue, ready.Status, name)
		assert.Contains(t, ready.Message, c.want, name)
	}
}
