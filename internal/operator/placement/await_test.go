// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestOnlyAControllersPodWaitsForItsNADs(t *testing.T) {
	for owner, wantWait := range map[string]bool{"": false, "{kind: ReplicaSet, controller: true}": true} {
		r := newRig(t, nad("fast", "k8s.v1.cni.cncf.io/resourceName: a.io/vf"))

		if got := r.admitOwned(owner, `"misspelt,fast"`, ""); !strings.Contains(got, "limits") {
			t.Errorf("the pod of %q gets %s, want the device of the NAD that exists", owner, got)
		}
		if got := r.waiter.paused("default"); got != wantWait {
			t.Errorf("the pod of %q has waited: %t, want %t", owner, got, wantWait)
		}
	}
}

func TestPodIsRefusedWithoutItsNADOnlyIfKubernetesCreatesItAgain(t *testing.T) {
	const (
		late       = "k8s.v1.cni.cncf.io/networks: late"
		replicaSet = "{apiVersion: apps/v1, kind: ReplicaSet, controller: true}"
	)
	r := newRig(t, nad("present", ""))
	for name, c := range map[string]struct {
		owner, annotation string
		refused           bool
	}{
		"ReplicaSet":                           {replicaSet, late, true},
		"Job":                                  {"{apiVersion: batch/v1, kind: Job, controller: true}", late, true},
		"ReplicationController":                {"{apiVersion: v1, kind: ReplicationController, controller: true}", late, true},
		"default network with a namespace":     {replicaSet, "v1.multus-cni.io/default-network: default/late", true},
		"default network in Multus' namespace": {replicaSet, "v1.multus-cni.io/default-network: late", false},
		"the NAD exists":                       {replicaSet, "k8s.v1.cni.cncf.io/networks: present", false},
		"no owner":                             {"", late, false},
		"a VM":                                 {"{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, controller: true}", late, false},
		"a program that names a ConfigMap":     {"{apiVersion: v1, kind: ConfigMap, controller: true}", late, false},
	} {
		response := r.review(c.owner, c.annotation, "")

		assert.Equal(t, c.refused, !response.Allowed, name)
		if c.refused {
			assert.Contains(t, response.Result.Message, "cannot be placed without network default/late", name)
		}
	}
}

func TestMissingNADDelaysItsNamespaceOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const never = time.Hour
		var w nadWaiter
		waits := func(namespace string, nadAfter, want time.Duration) {
			t.Helper()
			start := time.Now()
			w.wait(t.Context(), namespace, func() bool { return time.Since(start) < nadAfter })
			if got := time.Since(start); got != want {
				t.Errorf("a pod in %s waits for %s, want %s", namespace, got, want)
			}
		}

		waits("typo", never, nadWait)
		waits("typo", never, 0)
		waits("chart", time.Second, time.Second)

		time.Sleep(nadPause)
		waits("typo", time.Second, time.Second)
	})
}
