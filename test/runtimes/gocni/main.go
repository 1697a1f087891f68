// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command gocni adds and deletes a pod through go-cni, as containerd does, and prints its addresses.
// go.mod pins the libraries of containerd 2.x, and old.mod those of containerd 1.7.
//
//	gocni CONF_DIR BIN_DIR CACHE_DIR NETNS POD NETWORKS
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	cni "github.com/containerd/go-cni"
	"github.com/containernetworking/cni/libcni"
)

func main() {
	a := os.Args
	if err := run(context.Background(), a[1], a[2], a[3], a[4], a[5], a[6]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, confDir, binDir, cacheDir, netns, pod, networks string) error {
	libcni.CacheDir = cacheDir
	network, err := cni.New(cni.WithPluginConfDir(confDir), cni.WithPluginDir([]string{binDir}))
	if err != nil {
		return err
	}
	if err := errors.Join(network.Load(cni.WithDefaultConf), network.Status()); err != nil {
		return err
	}
	opts := []cni.NamespaceOpts{
		cni.WithLabels(map[string]string{"IgnoreUnknown": "1", "K8S_POD_NAMESPACE": "default", "K8S_POD_NAME": pod, "K8S_POD_UID": "uid-" + pod}),
		cni.WithCapability("io.kubernetes.cri.pod-annotations", map[string]string{"k8s.v1.cni.cncf.io/networks": networks}),
	}
	result, err := network.Setup(ctx, "cid-"+pod, netns, opts...)
	if err != nil {
		return err
	}
	for _, ip := range result.Interfaces["eth0"].IPConfigs {
		fmt.Println(network.GetConfig().Networks[0].Config.CNIVersion, ip.IP)
	}
	return network.Remove(ctx, "cid-"+pod, netns, opts...)
}
