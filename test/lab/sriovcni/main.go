// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command sriovcni stands in for sriov-cni on a VM node of the lab. It applies the keys vlan, trust and spoofchk
// and a requested MAC address, and leaves the link and IPAM to host-device.
//
// Like the real plugin, it neither sets nor resets what the NAD omits. See ApplyVFConfig and ResetVFConfig in
// https://github.com/k8snetworkplumbingwg/sriov-cni/blob/v2.10.0/pkg/sriov/sriov.go
//
// Also like that, it resets nothing after the pod's namespace is gone, and fails the first DEL of a VF on vfio-pci.
// See CmdDel in https://github.com/k8snetworkplumbingwg/sriov-cni/blob/v2.10.0/pkg/cnicommands/cni.go
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/skel"
	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"
)

func main() { skel.PluginMainFuncs(skel.CNIFuncs{Add: add, Del: del}, version.All, "") }

// settings are those of one VF. A zero field changes nothing.
type settings struct {
	DeviceID        string
	VLAN            *int
	Trust, SpoofChk string
	RuntimeConfig   struct{ MAC string }
}

// savedFile holds the settings that DEL restores.
func savedFile(args *skel.CmdArgs) string {
	return "/run/sriovcni-" + args.ContainerID + "-" + args.IfName
}

func add(args *skel.CmdArgs) error {
	var wanted settings
	if err := json.Unmarshal(args.StdinData, &wanted); err != nil {
		return err
	}
	before, err := wanted.apply()
	if err != nil {
		return err
	}
	saved, _ := json.Marshal(before) // strings and numbers cannot fail
	if err := os.WriteFile(savedFile(args), saved, 0o600); err != nil {
		return err
	}
	result, err := invoke.DelegateAdd(context.Background(), "host-device", args.StdinData, nil)
	if err != nil {
		return err
	}
	if current, ok := result.(*types100.Result); ok {
		// Unlike host-device, the real CmdAdd reports an MTU and a MAC address, also for a VF on vfio-pci.
		_, vf, err := findVF(wanted.DeviceID)
		if err != nil {
			return err
		}
		current.Interfaces[0].Mtu = 1500 // of the lab's PF
		current.Interfaces[0].Mac = cmp.Or(current.Interfaces[0].Mac, vf.Address)
	}
	return result.Print()
}

func del(args *skel.CmdArgs) error {
	saved, err := os.ReadFile(savedFile(args))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var before settings
	if err := errors.Join(err, json.Unmarshal(saved, &before), os.Remove(savedFile(args))); err != nil || args.Netns == "" {
		return err
	}
	if _, err := before.apply(); err != nil {
		return err
	}
	if err := invoke.DelegateDel(context.Background(), "host-device", args.StdinData, nil); err != nil {
		return err
	}
	if onVFIO(before.DeviceID) {
		return fmt.Errorf("failed to get netlink device with name %s: %q", args.IfName, "Link not found")
	}
	return nil
}

// apply returns the settings that undo it.
func (s settings) apply() (before settings, _ error) {
	pf, vf, err := findVF(s.DeviceID)
	if err != nil {
		return before, err
	}
	before.DeviceID = s.DeviceID
	word := map[bool]string{true: "on", false: "off"}
	var changes []string
	if s.VLAN != nil {
		before.VLAN = &vf.VLANs[0].VLAN
		changes = append(changes, "vlan", strconv.Itoa(*s.VLAN))
	}
	if s.Trust != "" {
		before.Trust = word[vf.Trust]
		changes = append(changes, "trust", s.Trust)
	}
	if s.SpoofChk != "" {
		before.SpoofChk = word[vf.SpoofChk]
		changes = append(changes, "spoofchk", s.SpoofChk)
	}
	if s.RuntimeConfig.MAC != "" {
		before.RuntimeConfig.MAC = vf.Address
		changes = append(changes, "mac", s.RuntimeConfig.MAC)
	}
	if len(changes) > 0 {
		_, err = ip(append([]string{"link", "set", "dev", pf, "vf", strconv.Itoa(vf.ID)}, changes...)...)
	}
	return before, err
}

func onVFIO(address string) bool {
	_, err := os.Stat("/sys/bus/pci/drivers/vfio-pci/" + address)
	return err == nil
}

func ip(args ...string) ([]byte, error) {
	out, err := exec.Command("/usr/bin/ip", args...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("ip %s: %w: %s", args, err, out)
	}
	return out, nil
}

// vfInfo is a VF in the output of ip -json.
type vfInfo struct {
	ID              int                   `json:"vf"`
	VLANs           [1]struct{ VLAN int } `json:"vlan_list"`
	Address         string
	Trust, SpoofChk bool
}

func findVF(address string) (pf string, _ vfInfo, _ error) {
	dir := "/sys/bus/pci/devices/" + address + "/physfn/"
	names, err := os.ReadDir(dir + "net")
	if err != nil {
		return "", vfInfo{}, err
	}
	pf = names[0].Name()
	out, err := ip("-json", "link", "show", "dev", pf)
	if err != nil {
		return "", vfInfo{}, err
	}
	var links [1]struct {
		VFs []vfInfo `json:"vfinfo_list"`
	}
	if err := json.Unmarshal(out, &links); err != nil {
		return "", vfInfo{}, err
	}
	for _, vf := range links[0].VFs {
		if target, _ := os.Readlink(fmt.Sprint(dir, "virtfn", vf.ID)); filepath.Base(target) == address {
			return pf, vf, nil
		}
	}
	return "", vfInfo{}, fmt.Errorf("%s is not a VF", address)
}
