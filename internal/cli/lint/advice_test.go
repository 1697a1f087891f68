// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/rule"
)

func TestOnlyRoutesThatReachAGuestCount(t *testing.T) {
	const ipam = `"ipam":{"type":"weft-ipam","range":"192.0.2.10-192.0.2.99/24","gateway":"192.0.2.1","routes":[{"dst":"0.0.0.0/0"}]}`
	ranked := replaced(ipam, `/0"`, `/0","priority":100`)
	bridge := nadDoc("lan", `"type":"bridge",`+ranked)
	vf := nadDoc("lan", `"type":"sriov",`+ipam)
	twoVFs := vf + replaced(vf, "lan", "wan", "192.0.2", "198.51.100")
	vm := func(binding string) string { return vmDoc("name: a", "lan", binding) }
	launcher := replaced(podDoc("a", `},{"name":"wan"`), "name: a", "name: a, labels: {kubevirt.io: virt-launcher}")

	for name, c := range map[string]struct {
		input string
		warns bool
	}{
		"a priority, with the bridge binding": {bridge + vm("bridge: {}"), true},
		"a priority, with a binding plugin":   {bridge + vm("binding: {name: other}"), false},
		"a priority, without the pod network": {bridge + replaced(vm("bridge: {}"), "{name: pod, pod: {}}, ", ""), false},
		"a priority, in a pod":                {bridge + podDoc("a", ""), false},
		"a VF, with the sriov binding":        {vf + vm("sriov: {}"), false},
		"the sriov binding on another plugin": {replaced(vf, "sriov", "host-device") + vm("sriov: {}"), false},
		"a VF, with the bridge binding":       {vf + vm("bridge: {}"), true},
		"a VF, in a pod":                      {vf + podDoc("a", ""), true},
		"two VFs, in a running VM's pod":      {twoVFs + launcher, false},
		"two bridges, in a running VM's pod":  {replaced(twoVFs, "sriov", "bridge") + launcher, true},
	} {
		t.Run(name, func(t *testing.T) {
			warned := false
			for _, f := range findings(t, c.input) {
				warned = warned || f.Rule == rule.SecondDefaultRoute || f.Rule == rule.ConflictingRoutes
			}

			assert.Equal(t, c.warns, warned, "a warning about routes")
		})
	}
}

func TestMACOnIPVLANGetsNoAdviceToDeclareIt(t *testing.T) {
	nad := nadDoc("lan", `"type":"ipvlan","master":"eth1","ipam":{"type":"weft-ipam","range":"192.0.2.10-192.0.2.99/24"}`)

	wantOnly(t, nad+podDoc("a", `,"mac":"02:00:00:00:00:01"`), rule.UndeclaredCapability, "remove the request")
	wantOnly(t, nad+podDoc("a", `,"portMappings":[{"hostPort":80,"containerPort":80}]`), rule.UndeclaredCapability, "add it")
}

func TestOnlyAKindThatIsRenderedIsSaidToNeedRendering(t *testing.T) {
	const job = "apiVersion: batch.volcano.sh/v1alpha1\nkind: Job\n" +
		"spec: {tasks: [{template: {metadata: {annotations: {k8s.v1.cni.cncf.io/networks: iot}}}}]}\n"

	r := tree{"a.yaml": job, "b.yaml": repoRelease}.lint(t, ".")

	require.Len(t, r.Warnings, 2)
	assert.Regexp(t, "^a.yaml.* its kind is not checked", r.Warnings[0].String())
	assert.Regexp(t, "^b.yaml.* need rendering", r.Warnings[1].String())
}
