# shellcheck shell=bash
# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
#
# What .ci/run and .ci/full share.
set -euo pipefail
cd "$(dirname "$0")/.."

# A skipped test fails unless a kernel feature is missing.
export WEFT_CI=1

# Go's default, which a setting in this machine's Go environment must not hide.
export GOFLAGS=-buildvcs=auto

work=$(mktemp -d)
finish() {
	local group
	for group in $(jobs -p); do kill -- "-$group" 2>/dev/null || :; done
	[[ ! -f $work/times ]] || { printf '\n  Wall     CPU\n' && cat "$work/times"; }
	chmod -R u+w "$work"
	rm -rf "$work"
}
trap finish EXIT

# step NAME COMMAND… runs a command and records its time. It ends the script if the command fails.
step() {
	local name=$1 timing=$work/time-$BASHPID TIMEFORMAT='%0R %0U %0S' status wall user system
	shift
	printf '\n==> %s\n' "$name"
	set +e # A test of the status with || would make a function ignore its own failures.
	{ time { (set -e; "$@") 2>&1; }; } 2>"$timing" # a timed subshell that fails would print its own time
	status=$?
	set -e
	read -r wall user system < <(tail -n 1 "$timing")
	((status == 0)) || name+=': FAILED'
	printf '%5ds  %5ds  %s\n' "$wall" $((user + system)) "$name" | tee -a "$work/times"
	((status == 0)) || exit 1
}

# need PACKAGE… installs the Debian packages that are missing. It refuses to install or upgrade
# systemd and udev, whose scripts change the owners and modes of the host's devices.
need() {
	local install=(install -y --no-install-recommends --no-upgrade "$@") plan
	dpkg -s "$@" >/dev/null 2>&1 && return
	apt-get -q update
	plan=$(apt-get -s "${install[@]}") || return
	if grep -E '^Inst (systemd|udev) ' <<<"$plan"; then
		echo "not installing $*: see above" >&2
		return 1
	fi
	DEBIAN_FRONTEND=noninteractive apt-get -q "${install[@]}"
}

# unpack DIRECTORY PACKAGE… extracts Debian packages, without their dependencies and scripts.
unpack() (
	mkdir -p "$1" && cd "$1" && shift && apt-get -q update && apt-get -qq download "$@" || exit
	for file in *.deb; do dpkg -x "$file" . || exit; done
)

# conda_forge DIRECTORY PACKAGE… installs programs into DIRECTORY/bin.
conda_forge() { micromamba create -q -y --override-channels -c conda-forge -p "$@"; }

# prebuilt DIRECTORY installs programs that take over 20 CPU minutes to compile. Kubernetes 1.34 is also
# the oldest version that the network driver supports.
prebuilt() {
	conda_forge "$1" kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16 kubernetes-helm=4.2.0 actionlint=1.7.12
}

# packages installs the tools that docs/development/testing.md lists for tests without a VM.
packages() {
	need strace nftables iptables jq containernetworking-plugins dnsmasq-base iproute2 util-linux zsh \
		gcc libc6-dev libseccomp-dev pkg-config busybox-static openvpn wireguard-go wireguard-tools
	command -v kubectl >/dev/null || need kubernetes-client
	# Installing the package would start a Prometheus server.
	if ! command -v promtool >/dev/null; then
		unpack "$work/prometheus" prometheus
		install "$work/prometheus/usr/bin/promtool" /usr/local/bin/
	fi
}
