// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Under the race detector, sync.Pool discards items at random, so this file would measure new JSON decoders.
//go:build !race

package webhook_test

import (
	"encoding/json"
	goruntime "runtime"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/operator/webhook"
)

// A maximum-size NAD full of errors needs little memory.
func TestValidateHugeInvalidNAD(t *testing.T) {
	for name, plugins := range map[string]string{
		"a plugin too many": strings.Repeat("{},", 300_000) + "{}",
		"errors in each":    strings.Repeat(`{"type":"/","ipam":{"type":"/"}},`, netconf.MaxPlugins-1) + "{}",
	} {
		t.Run(name, func(t *testing.T) {
			object, err := json.Marshal(map[string]any{"spec": map[string]string{"config": `{"cniVersion":"1.0.0","name":"x","plugins":[` + plugins + `]}`}})
			if err != nil {
				t.Fatal(err)
			}
			request := &admissionv1.AdmissionRequest{
				Operation: admissionv1.Create,
				Kind:      metav1.GroupVersionKind{Group: "k8s.cni.cncf.io", Kind: "NetworkAttachmentDefinition"},
				Object:    runtime.RawExtension{Raw: object},
			}

			var before, after goruntime.MemStats
			goruntime.ReadMemStats(&before)
			v, err := webhook.Validate(request, webhook.Kinds{Pods: true, Claims: true})
			goruntime.ReadMemStats(&after)
			if err != nil {
				t.Fatal(err)
			}

			if n := len(v.Errors); n == 0 || n > netconf.MaxFaults+1 {
				t.Errorf("got %d errors", n)
			}
			if took, limit := after.TotalAlloc-before.TotalAlloc, uint64(8*len(object)+1<<20); took > limit {
				t.Errorf("%d KiB were taken for %d", took>>10, len(object)>>10)
			}
		})
	}
}
