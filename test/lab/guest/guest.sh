# What a guest does: bring its NICs up, start the agent, and then what it is told, a line at a time,
# through the serial port weft.orders. It answers with status and output, the latter in base64.
ip() { /usr/bin/ip "$@"; } # the shell would take its own
port() {
	for p in /sys/class/virtio-ports/*; do
		[ "$(cat "$p/name")" = "$1" ] && echo "/dev/${p##*/}"
	done
}
agent_start() {
	qemu-ga -m virtio-serial -p "$(port org.qemu.guest_agent.0)" -t /run -d -f /run/qemu-ga.pid
}
agent_stop() {
	kill "$(cat /run/qemu-ga.pid)"
	while [ -e /run/qemu-ga.pid ]; do sleep 0.1; done
}
# Each further NIC, also a hot-plugged one, gets 198.18.N.2 some seconds after it appears, as from a DHCP server.
address_later_nics() {
	for n in 1 2; do
		until [ -e /sys/class/net/eth$n ]; do sleep 1; done
		ip link set eth$n up
		sleep 8
		ip addr add 198.18.$n.2/24 dev eth$n
	done
}
n=15
for dev in /sys/class/net/eth*; do
	[ -e "$dev" ] || continue
	grep -q weft.masquerade /proc/cmdline && [ "${dev##*/}" != eth0 ] && continue
	echo 0 >"/proc/sys/net/ipv6/conf/${dev##*/}/accept_ra" # QEMU offers one
	ip link set "${dev##*/}" up
	ip addr add "10.0.$n.15/24" dev "${dev##*/}"
	n=$((n + 1))
done
agent_start
if grep -q weft.masquerade /proc/cmdline; then # under KubeVirt, which has no such port
	ip addr flush dev eth0
	ip addr add 10.0.2.2/24 dev eth0
	ip route add default via 10.0.2.1
	[ ! -e /sys/class/net/eth1 ] || address_later_nics & # a guest that migrates has one NIC, and stays idle
	exec nc -ll -p 7 -e cat
fi
exec 3<>"$(port weft.orders)"
while :; do
	read -r line <&3 || { sleep 0.2; continue; }
	eval "$line" >/run/out 2>&1
	echo "$? $(base64 -w0 /run/out)" >&3
done
