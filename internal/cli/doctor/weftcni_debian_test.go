// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestOnlyDebiansContainerdDefaultsToItsPluginDirectory(t *testing.T) {
	const (
		debian    = "\x7fELF/opt/cni/bin/usr/lib/cni/etc/cni/net.d"
		upstream  = "\x7fELF/opt/cni/bin/etc/cni/net.d"
		elsewhere = " weft-cni: containerd looks for plugins in /usr/lib/cni, but weft-cni is in /opt/cni/bin"
	)
	for name, c := range map[string]struct {
		packaged, local, config string
		want                    []string
	}{
		"no bin_dir":               {packaged: debian, config: "version = 2", want: []string{"fault" + elsewhere}},
		"no configuration":         {packaged: debian, want: []string{"fault" + elsewhere}},
		"an import may set it":     {packaged: debian, config: "imports = ['/etc/containerd/conf.d/*.toml']", want: []string{"warn" + elsewhere}},
		"its own bin_dir":          {packaged: debian, config: "bin_dir = '/opt/cni/bin'"},
		"upstream":                 {packaged: upstream, config: "version = 2"},
		"upstream beside Debian's": {packaged: debian, local: upstream, config: "version = 2"},
	} {
		t.Run(name, func(t *testing.T) {
			h := doctortest.NewHost(t)
			h.Write("run/containerd/io.containerd.grpc.v1.cri/sandboxes/1/shm", "")
			h.Write("usr/bin/containerd", c.packaged)
			if c.local != "" {
				h.Write("usr/local/bin/containerd", c.local)
			}
			if c.config != "" {
				h.Write("etc/containerd/config.toml", c.config)
			}

			report := Node(t.Context(), Options{Root: h.Dir, Version: version, Now: at})

			doctortest.Expect(t, report, c.want...)
		})
	}
}
