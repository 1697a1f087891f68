// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command binding runs KubeVirt's own network setup for a launcher pod, without virt-handler or QEMU.
// It reads the VMI from standard input.
//
//	binding start|target|update PID
//
// rearranges the links in the pod of process PID, as virt-handler does when a VM starts, on a migration's
// target, or after the VM's interfaces have changed.
//
//	binding connect PID NETWORK
//
// runs in the pod. It starts virt-launcher's DHCP server for a network, and copies frames between the
// network's tap and the tap eth0 in the network namespace of process PID, which plays the guest.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
	v1 "kubevirt.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/network/cache"
	"kubevirt.io/kubevirt/pkg/network/netns"
	setup "kubevirt.io/kubevirt/pkg/network/setup"
	"kubevirt.io/kubevirt/pkg/network/vmispec"
	"kubevirt.io/kubevirt/pkg/virt-launcher/virtwrap/api"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "binding:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	vmi := new(v1.VirtualMachineInstance)
	pid, err := strconv.Atoi(args[1])
	if err := errors.Join(err, json.NewDecoder(os.Stdin).Decode(vmi)); err != nil {
		return err
	}
	handler := setup.NewNetConf(defaultConfig{})
	switch args[0] {
	case "start":
		return handler.Setup(vmi, setup.FilterNetsForVMStartup(vmi), pid)
	case "target":
		return handler.Setup(vmi, setup.FilterNetsForMigrationTarget(vmi), pid)
	case "update":
		return handler.Setup(vmi, setup.FilterNetsForLiveUpdate(vmi), pid)
	case "connect":
		return connect(vmi, args[2], pid)
	default:
		return fmt.Errorf("unknown command %q", args[0])
	}
}

type defaultConfig struct{}

// GetNetworkBindings returns no binding plugins.
func (defaultConfig) GetNetworkBindings() map[string]v1.InterfaceBindingPlugin { return nil }

func connect(vmi *v1.VirtualMachineInstance, network string, guest int) error {
	var domain api.Domain
	domain.Spec.Devices.Interfaces = []api.Interface{{Alias: api.NewUserDefinedAlias(network)}}
	launcher := setup.NewVMNetworkConfigurator(vmi, cache.CacheCreator{}, setup.WithDomainAttachments(map[string]string{network: string(v1.Tap)}))
	if err := launcher.SetupPodNetworkPhase2(&domain, []v1.Network{*vmispec.LookupNetworkByName(vmi.Spec.Networks, network)}); err != nil {
		return err
	}
	outer, err := openTap(domain.Spec.Devices.Interfaces[0].Target.Device)
	if err != nil {
		return err
	}
	var inner *os.File
	if err := netns.New(guest).Do(func() (err error) {
		inner, err = openTap("eth0")
		return err
	}); err != nil {
		return err
	}
	failed := make(chan error)
	go func() { failed <- copyFrames(inner, outer) }()
	go func() { failed <- copyFrames(outer, inner) }()
	return <-failed
}

func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, fmt.Errorf("attach to tap %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// copyFrames drops a frame that it cannot write, as a NIC does.
func copyFrames(to, from *os.File) error {
	frame := make([]byte, 1<<16)
	for {
		n, err := from.Read(frame)
		if err != nil {
			return err
		}
		_, _ = to.Write(frame[:n])
	}
}
