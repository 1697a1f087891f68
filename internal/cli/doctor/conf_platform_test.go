// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"os"
	"path"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestLayoutsMatchTheChart(t *testing.T) {
	var platforms map[string]struct{ CNIConf, CNIBin, Kubelet string }
	text, err := os.ReadFile("../../../deploy/helm/weft/platforms.yaml")
	if err == nil {
		err = yaml.UnmarshalStrict(text, &platforms)
	}
	if err != nil {
		t.Fatal(err)
	}
	generic := platforms["generic"]
	for name, p := range platforms {
		got := layoutOf(name)
		if want := (layout{got.platform, cmp.Or(p.CNIConf, generic.CNIConf), cmp.Or(p.CNIBin, generic.CNIBin), cmp.Or(p.Kubelet, generic.Kubelet)}); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestMigrateFindsTheDistribution(t *testing.T) {
	for _, l := range layouts() {
		h := &host{t: t, dir: t.TempDir()}
		h.write("etc/cni/net.d/87-podman.conflist", `{"cniVersion":"1.0.0","name":"podman","plugins":[{"type":"bridge"}]}`)
		h.write(path.Join(l.confDir, "10-pods.conflist"), primaryConf)
		h.write(path.Join(l.confDir, "00-multus.conf"), `{"cniVersion":"1.0.0","name":"m","type":"multus","cniConf":"/host/x","delegates":[`+primaryConf+`]}`)
		for _, name := range []string{"bridge", "host-local", "portmap"} {
			h.write(path.Join(l.binDir, name), "")
			if err := os.Chmod(h.path(path.Join(l.binDir, name)), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		expect(t, Migrate(t.Context(), Options{Root: h.dir}),
			"ok default network: "+l.confDir+"/10-pods.conflist", "ok plugins: 3 of 3 required plugins are in "+l.binDir)
	}

	h := newMultusHost(t)
	h.write(path.Join(layoutOf("k3s").confDir, "10-flannel.conflist"), primaryConf) // a leftover
	expect(t, Migrate(t.Context(), Options{Root: h.dir}), "ok default network: Weft uses /etc/cni/net.d/10-pods.conflist")
	h.write(openShiftConf, multusConf)
	expect(t, Migrate(t.Context(), Options{Root: h.dir}), "fault platform: OpenShift")
}
