// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package guest

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	"github.com/weftnet/weft/test/lab/vm"
)

// LauncherImage is the name of the image that WriteLauncherImage writes.
const LauncherImage = "localhost/lab/virt-launcher:1"

// launcherImage adds a layer with KubeVirt's programs to the root, and packs both as a docker-archive.
// It needs no image library, and unlike package image it keeps modes and file capabilities.
const launcherImage = `
mkdir -p top/usr/bin top/usr/sbin top/usr/libexec top/etc/libvirt
mv weft top
cp "$programs/virt-launcher" "$programs/virt-launcher-monitor" "$busybox" top/usr/bin
setcap cap_net_bind_service=+ep top/usr/bin/virt-launcher-monitor
cp "$source/cmd/virt-launcher/qemu.conf" "$source/cmd/virt-launcher/virtqemud.conf" top/etc/libvirt
touch top/etc/libvirt/virtlogd.conf
printf 'root:x:0:0::/root:/bin/false\nqemu:x:107:107::/:/bin/false\n' >top/etc/passwd
printf 'root:x:0:\nqemu:x:107:\n' >top/etc/group

# Debian has only the monolithic daemon.
cat >top/usr/sbin/virtqemud <<'END'
#!/usr/bin/busybox sh
ln -sf libvirt-sock /run/libvirt/virtqemud-sock
exec /usr/sbin/libvirtd "$@"
END

# QEMU boots the lab's guest, so that a VM needs no disk.
cp "$root/usr/bin/qemu-system-x86_64" top/usr/libexec
cat >top/usr/bin/qemu-system-x86_64 <<END
#!/usr/bin/busybox sh
case "\$*" in *guest=*) set -- "\$@" -kernel /weft/kernel -initrd /weft/initrd -append "$cmdline";; esac
exec /usr/libexec/qemu-system-x86_64 "\$@"
END
chmod -R a+rX top
chmod a+x top/usr/sbin/virtqemud top/usr/bin/qemu-system-x86_64

tar -cf root.tar -C "$root" --exclude=./usr/share/doc --exclude=./usr/share/locale .
tar -cf top.tar -C top --xattrs --xattrs-include=security.capability .
printf '{"architecture":"amd64","os":"linux","config":{"Env":["PATH=/usr/sbin:/usr/bin"]},
	"rootfs":{"type":"layers","diff_ids":["sha256:%s","sha256:%s"]}}' $(sha256sum root.tar top.tar | cut -c1-64) >config.json
echo '[{"Config":"config.json","RepoTags":["` + LauncherImage + `"],"Layers":["root.tar","top.tar"]}]' >manifest.json
tar -cf "$archive" manifest.json config.json root.tar top.tar
`

// WriteLauncherImage writes an image for KubeVirt's launcher pods. root is the result of Root, programs
// is the directory of KubeVirt's binaries, and source that of its module.
//
// Every VM boots a guest that expects the masquerade binding, runs the guest agent, and echoes TCP port 7.
func WriteLauncherImage(ctx context.Context, archive string, store vm.Store, root, programs, source string) error {
	dir := archive + ".tmp"
	if err := os.MkdirAll(dir+"/weft", 0o755); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := Boot(ctx, store, root, dir+"/weft"); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", launcherImage)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "archive="+archive, "root="+root, "programs="+programs, "source="+source,
		"busybox="+vm.Busybox, "cmdline="+cmdline+" weft.masquerade")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("write the launcher image: %w\n%s", err, out)
	}
	return nil
}
