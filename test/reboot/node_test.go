// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package reboot

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// A node has one pod, whose only network is under test. Its directory outlasts a reboot.
type node struct {
	t       *testing.T
	dir     string
	plugins string
}

func newNode(t *testing.T, plugins, network string) *node {
	t.Helper()
	kerneltest.Need(t)
	kerneltest.NeedIP(t)
	n := &node{t: t, dir: t.TempDir(), plugins: plugins}
	conf := `{"cniVersion": "1.0.0", "name": "weft", "type": "weft-cni", "stateDir": "DIR/state", "cniDir": "DIR/multus", "binDir": "DIR/bin",
		"runtimeConfig": {"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "tcp"}]},
		"delegates": [{"cniVersion": "1.0.0", "name": "lan", "plugins": [` + network + `]}]}`
	if err := os.WriteFile(filepath.Join(n.dir, "conf"), []byte(strings.ReplaceAll(conf, "DIR", n.dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	return n
}

func need(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(program + " is not installed")
	}
}

// startUp mounts the boot ID as LXC does. The node's NIC is lan0, and its peer is the router.
const startUp = `
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
ip link add lan0 up type veth peer name router
ip link set router up
ip address add 10.9.0.254/24 dev router

await() { until "$@"; do sleep 0.05; done; }
add() { ip netns add pod; CNI_COMMAND=ADD CNI_NETNS=/run/netns/pod weft-cni <conf; }
del() { CNI_COMMAND=DEL weft-cni <conf; }
serve_dhcp() {
	dnsmasq --no-daemon --conf-file=/dev/null --port=0 --no-ping --interface=router --dhcp-range=10.9.0.10,10.9.0.20 --dhcp-leasefile=leases &
	server=$!
	$PLUGINS/dhcp daemon &
	daemon=$!
	await test -S /run/cni/dhcp.sock
}
`

// boot runs a script on the node, and then powers it off.
func (n *node) boot(script string) (output string) {
	n.t.Helper()
	weft := binaries.Weft(n.t, "weft-cni", "weft-agent")
	ctx, cancel := context.WithTimeout(n.t.Context(), eventually.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", startUp+script)
	cmd.Dir = n.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	cmd.Env = []string{
		"PATH=" + weft + ":" + os.Getenv("PATH") + ":/usr/sbin", "PLUGINS=" + n.plugins,
		"CNI_CONTAINERID=pod", "CNI_IFNAME=eth0", "CNI_PATH=/run/standins:" + n.plugins,
	}

	out, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("run %s: %v\n%s", script, err, out)
	}
	return string(out)
}
