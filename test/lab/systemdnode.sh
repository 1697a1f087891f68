# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
#
# Configures the node of StartSystemdMachine. It runs in the node's root directory before the first boot.
# shellcheck shell=sh
umask 022
echo "$NAME" >/etc/hostname
chmod 644 /etc/machine-id /etc/hosts
echo 'net.ipv4.ip_forward = 1' >/etc/sysctl.d/kubernetes.conf

# The two NICs get the lab's names. VFs keep Debian's rules.
cd /etc/systemd/network
cat >10-mgmt.link <<END
[Match]
Driver=virtio_net
[Link]
Name=mgmt
END
cat >10-mgmt.network <<END
[Match]
Name=mgmt
[Network]
Address=$ADDRESS/24
Gateway=$GATEWAY
END
cat >10-pf.link <<END
[Match]
Driver=igb
[Link]
Name=$PF
AlternativeNamesPolicy=path
END
cat >10-pf.network <<END
[Match]
Driver=igb
[Network]
LinkLocalAddressing=no
END
# Many server and cloud images have such a file.
cat >80-dhcp.network <<END
[Match]
Name=en*
[Network]
DHCP=ipv4
END

# NetworkManager runs only if a scenario starts it.
cat >/etc/NetworkManager/conf.d/lab.conf <<END
[keyfile]
unmanaged-devices=except:driver:igbvf
END

# service NAME AFTER COMMAND SETTING… enables a service that writes to the lab's log directory.
service() {
	cat >"$1.service" <<END
[Unit]
After=$2
[Install]
WantedBy=multi-user.target
[Service]
Environment=PATH=$PATH
StandardOutput=append:$LOGS/$1.log
ExecStart=$3
END
	unit=$1.service
	shift 3
	printf '%s\n' "$@" >>"$unit"
	systemctl --root=/ enable "$unit"
}

cd /etc/systemd/system
service lab basic.target "$SERVER"
service journal basic.target 'journalctl --follow --boot --no-tail --output=short-precise'
service containerd network.target "$CONTAINERD" Type=notify Delegate=yes KillMode=process Restart=always
service kubelet containerd.service "$KUBELET" Restart=always RestartSec=10
systemctl --root=/ enable systemd-networkd.service

# The rest saves time on an emulated CPU.
systemctl --root=/ mask getty.target timers.target systemd-logind.service systemd-firstboot.service \
	ldconfig.service modprobe@.service systemd-binfmt.service proc-sys-fs-binfmt_misc.automount
mkdir systemd-udev-trigger.service.d ../system.conf.d
cat >systemd-udev-trigger.service.d/links.conf <<END
[Service]
ExecStart=
ExecStart=udevadm trigger --action=add --subsystem-match=net
END
# The short sleeps of idle Go programs would keep the CPU busy. The lab's containers ignore SIGTERM.
cat >../system.conf.d/emulated.conf <<END
[Manager]
TimerSlackNSec=100ms
DefaultTimeoutStartSec=10min
DefaultTimeoutStopSec=15s
END
cat >/etc/tmpfiles.d/scheduler.conf <<END
w /sys/kernel/debug/sched/base_slice_ns - - - - 100000000
w /sys/kernel/debug/sched/features - - - - NO_WAKEUP_PREEMPTION
END
