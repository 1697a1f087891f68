// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command ocicni calls CNI for one pod through ocicni, as CRI-O does.
//
//	ocicni [-steps add,check,del] [-default-network NAME] CONF_DIR BIN_DIR CACHE_DIR NETNS POD NETWORKS
//
// The step check prints the pod's addresses. The step gc lists only this pod as running; when CRI-O
// starts, it runs gc and then check.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"

	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/cri-o/ocicni/pkg/ocicni"
)

func main() {
	steps := flag.String("steps", "add,check,del", "comma-separated steps: add, check, del or gc")
	defaultNetwork := flag.String("default-network", "", "CRI-O's cni_default_network")
	flag.Parse()
	a := flag.Args()
	plugin, err := ocicni.InitCNINoInotify(*defaultNetwork, a[0], a[2], a[1])
	if err == nil {
		err = plugin.Status()
	}
	for step := range strings.SplitSeq(*steps, ",") {
		if err == nil {
			err = run(plugin, step, a[3], a[4], a[5])
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(plugin ocicni.CNIPlugin, step, netns, name, networks string) error {
	annotations := map[string]string{"other": "annotation"}
	if networks != "" {
		annotations["k8s.v1.cni.cncf.io/networks"] = networks
	}
	pod := ocicni.PodNetwork{
		Namespace:     "default",
		Name:          name,
		UID:           "uid-" + name,
		ID:            "cid-" + name,
		NetNS:         netns,
		RuntimeConfig: map[string]ocicni.RuntimeConfig{plugin.GetDefaultNetworkName(): {PodAnnotations: &annotations}},
	}
	switch step {
	case "add":
		_, err := plugin.SetUpPod(pod)
		return err
	case "check":
		return check(plugin, pod)
	case "del":
		return plugin.TearDownPod(pod)
	case "gc":
		return plugin.GC(context.Background(), []*ocicni.PodNetwork{&pod})
	}
	return fmt.Errorf("unknown step %q", step)
}

func check(plugin ocicni.CNIPlugin, pod ocicni.PodNetwork) error {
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
	return nil
}
