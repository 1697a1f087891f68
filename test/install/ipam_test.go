// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"testing"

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
	assert.Nil(t, agentConfig(t, all)["ipam"], "an older agent would reject the key")
	command := at(t, all["Deployment kube-system/weft-operator"], "spec", "template", "spec", "containers", "operator", "command")
	assert.Equal(t, []any{"/weft-operator", "--enable-ipam", "--webhook"}, command)
	for _, key := range []string{leaseCRDKey, claimCRDKey} {
		assert.Equal(t, "keep", at(t, all[key], "metadata", "annotations", keepAnnotation), "Helm would delete %s", key)
	}
	assert.Contains(t, refused(t, defaultCluster, set{"ipam.takeOverWhereabouts": true}), "needs ipam.enabled")
}
