// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package facts

import "strings"

// Controller identifies the controller of a pod within its namespace. It is zero for a pod without one.
type Controller struct {
	Name string
	// Workload is the controller's kind and name. All ReplicaSets of a Deployment give the same value.
	Workload string
}

// ControllerOf returns the Controller of a pod with these labels.
func ControllerOf(kind, name string, labels map[string]string) Controller {
	c := Controller{Name: name, Workload: kind + "/" + name}
	for key, hash := range labels {
		if strings.HasSuffix(key, "pod-template-hash") { // Argo Rollouts adds a prefix
			c.Workload = strings.TrimSuffix(c.Workload, "-"+hash)
		}
	}
	return c
}

// OtherRevision reports whether two controllers are different ReplicaSets of one Deployment.
func (c Controller) OtherRevision(other Controller) bool {
	return c.Workload == other.Workload && c.Name != other.Name
}
