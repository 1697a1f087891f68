// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package multuscache

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/results"
)

// RuntimeAdd is an ADD that the container runtime made. The runtime caches it in the same format as
// Multus does its own.
type RuntimeAdd struct {
	Attachment
	Sandbox plan.Sandbox
	// Err says why Conf or Result is unusable. That includes a Conf that runs Multus or Weft.
	Err error
}

// RuntimeAdds returns the ADDs of a pod's sandboxes from the runtime's result directory, except those
// of the loopback interface.
func RuntimeAdds(dir, podUID string) ([]RuntimeAdd, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("read the runtime's CNI results: %w", err)
	}
	defer root.Close()
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, fmt.Errorf("read the runtime's CNI results: %w", err)
	}
	var adds []RuntimeAdd
	for _, e := range entries {
		f, ok := readResultFile(root, e.Name())
		if ok && f.IfName != "lo" && slices.Contains(f.Args, [2]string{"K8S_POD_UID", podUID}) {
			adds = append(adds, f.runtimeAdd("result file "+e.Name()))
		}
	}
	return adds, nil
}

func (f *resultFile) runtimeAdd(object string) RuntimeAdd {
	var add RuntimeAdd
	add.apply(f)
	add.Sandbox = plan.Sandbox{ContainerID: f.ContainerID, IfName: f.IfName, Netns: f.Netns, Args: add.Args}
	add.Conf, add.Err = netconf.ParseFile(f.Config, nil, object)
	add.Network = add.Conf.Name
	add.IfName = f.IfName
	add.Default = true
	r, err := results.Parse(add.Result, add.Conf.CNIVersion)
	if err != nil {
		add.Err = cmp.Or(add.Err, fmt.Errorf("%s: %w", object, err))
		return add
	}
	for _, link := range r.Current.Interfaces {
		if link.Name == f.IfName {
			add.Sandbox.Netns = cmp.Or(add.Sandbox.Netns, link.Sandbox)
		}
	}
	return add
}
