// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command ocicni adds, checks and deletes a pod through ocicni, as CRI-O does, and prints its addresses.
//
//	ocicni CONF_DIR BIN_DIR CACHE_DIR NETNS POD NETWORKS
package main

import (
	"fmt"
	"os"

	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/cri-o/ocicni/pkg/ocicni"
)

func main() {
	a := os.Args
	if err := run(a[1], a[2], a[3], a[4], a[5], a[6]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(confDir, binDir, cacheDir, netns, name, networks string) error {
	plugin, err := ocicni.InitCNINoInotify("", confDir, cacheDir, binDir)
	if err != nil {
		return err
	}
	if err := plugin.Status(); err != nil {
		return err
	}
	pod := ocicni.PodNetwork{
		Namespace: "default", Name: name, UID: "uid-" + name, ID: "cid-" + name, NetNS: netns,
		RuntimeConfig: map[string]ocicni.RuntimeConfig{
			plugin.GetDefaultNetworkName(): {PodAnnotations: &map[string]string{"k8s.v1.cni.cncf.io/networks": networks}},
		},
	}
	if _, err := plugin.SetUpPod(pod); err != nil {
		return err
	}
	status, err := plugin.GetPodNetworkStatus(pod)
	if err != nil {
		return err
	}
	version := status[0].Result.Version()
	result, err := types100.GetResult(status[0].Result)
	if err != nil {
		return err
	}
	for _, ip := range result.IPs {
		fmt.Println(version, ip.Address.IP)
	}
	return plugin.TearDownPod(pod)
}
