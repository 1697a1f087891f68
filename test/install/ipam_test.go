// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
)

const (
	leaseCRDKey    = "CustomResourceDefinition <nil>/addressleases.weftnet.github.io"
	claimCRDKey    = "CustomResourceDefinition <nil>/ipamclaims.k8s.cni.cncf.io"
	keepAnnotation = "helm.sh/resource-policy"
)

func TestIPAMValues(t *testing.T) {
	all := rendered(t, defaultCluster, set{"ipam.enabled": true, "ipam.order": "lowest", "ipam.probe": true, "ipam.takeOverWhereabouts": true})
	s := takeSettings(t, all)
	assert.Equal(t, "true", s["WEFT_IPAM"])
	assert.Equal(t, "lowest", s["WEFT_IPAM_ORDER"])
	assert.Equal(t, "true", s["WEFT_IPAM_PROBE"])
	assert.Equal(t, "true", s["WEFT_IPAM_TAKE_OVER_WHEREABOUTS"])
	if config := agentConfig(t, all); config["ipam"] != nil {
		t.Errorf("an older agent would reject %v", config)
	}
	command := at(t, all["Deployment kube-system/weft-operator"], "spec", "template", "spec", "containers", "operator", "command")
	if d := gocmp.Diff([]any{"/weft-operator", "--enable-ipam", "--webhook"}, command); d != "" {
		t.Error(d)
	}
	for _, key := range []string{leaseCRDKey, claimCRDKey} {
		if at(t, all[key], "metadata", "annotations", keepAnnotation) != "keep" {
			t.Errorf("Helm would delete %s", key)
		}
	}
	if got := refused(t, defaultCluster, set{"ipam.takeOverWhereabouts": true}); !strings.Contains(got, "needs ipam.enabled") {
		t.Error(got)
	}
}
