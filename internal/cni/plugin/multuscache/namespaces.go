// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package multuscache

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"os"
	"path"
)

// Namespaces returns the paths of the network namespaces in cniDir's result files, by container ID. It
// skips what it cannot read. The container runtime's cache has the same layout.
func Namespaces(cniDir string) map[string]string {
	root, err := os.OpenRoot(cniDir)
	if err != nil {
		return nil
	}
	defer root.Close()
	entries, _ := fs.ReadDir(root.FS(), resultsDir)
	paths := map[string]string{}
	for _, e := range entries {
		var c struct {
			ContainerID, Netns string
			Result             struct{ Interfaces []struct{ Sandbox string } }
		}
		data, err := read(root, path.Join(resultsDir, e.Name()))
		if err != nil || json.Unmarshal(data, &c) != nil || checkID(c.ContainerID) != nil {
			continue
		}
		for _, link := range c.Result.Interfaces { // libcni has recorded netns only since 1.2
			c.Netns = cmp.Or(c.Netns, link.Sandbox)
		}
		paths[c.ContainerID] = cmp.Or(paths[c.ContainerID], c.Netns)
	}
	return paths
}
