// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import "testing"

func TestFindMount(t *testing.T) {
	const info = `21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro
22 21 0:20 / /run rw,nosuid - tmpfs tmpfs rw
23 22 0:20 /netns /run/netns rw,nosuid shared:7 master:2 - tmpfs tmpfs rw
24 21 0:21 / /with\040space rw - tmpfs shared:9 rw
25 21 0:22 / /run/netns2 rw master:3 - tmpfs tmpfs rw
26 21 8:1 /var/lib/weft /volume ro,relatime - ext4 /dev/sda1 rw
27 21 8:2 / /failed rw,relatime - ext4 /dev/sda2 rw,emergency_ro
28 21 8:3 / /hidden rw shared:4 - xfs /dev/sda3 rw
29 28 8:4 / /hidden ro - xfs /dev/sda4 ro,noquota
short line
`

	for path, want := range map[string]Mount{
		"/run/netns":    {Point: "/run/netns", Root: "/netns", Propagated: true},
		"/run/netns/x":  {Point: "/run/netns", Root: "/netns", Propagated: true},
		"/run/netns2":   {Point: "/run/netns2", Root: "/", Propagated: true},
		"/run/netns3":   {Point: "/run", Root: "/"},
		"/var":          {Point: "/", Root: "/", Propagated: true},
		"/with space/a": {Point: "/with space", Root: "/"},
		"/volume":       {Point: "/volume", Root: "/var/lib/weft"},
		"/failed":       {Point: "/failed", Root: "/", ReadOnlyFilesystem: true},
		"/hidden":       {Point: "/hidden", Root: "/", ReadOnlyFilesystem: true},
	} {
		if got := findMount(info, path); got != want {
			t.Errorf("%s: got %+v, want %+v", path, got, want)
		}
	}

	if got := findMount("", "/a"); got != (Mount{}) {
		t.Errorf("without mounts: got %+v, want none", got)
	}
}

func FuzzFindMount(f *testing.F) {
	f.Add("21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n", "/run/netns")
	f.Fuzz(func(t *testing.T, info, path string) {
		if m := findMount(info, path); m.Point == "" && m != (Mount{}) {
			t.Errorf("got %+v without a mount point: %q", m, info)
		}
	})
}
