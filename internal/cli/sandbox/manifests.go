// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cli/traffic"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

// manifestsDir is where weft-planner finds the pods and NADs inside the sandbox.
const manifestsDir = "/run/weft-manifests"

// readInput loads the manifests in the parent, which still has the user's stdin and network.
// The first directory among the inputs supplies the CNI configurations.
func (r *request) readInput(ctx context.Context, o input.Options, stderr io.Writer) error {
	read, err := input.Read(ctx, o)
	if err != nil {
		return err
	}
	r.Namespace = o.Namespace
	if read.Unread != nil {
		r.Errors = append(r.Errors, read.Unread.Error())
	}
	for _, f := range read.Files {
		switch {
		case f.Format == input.Manifests:
			r.Manifests = append(r.Manifests, f)
		case f.Format != input.CNIConfig:
			fmt.Fprintf(output.Text(stderr), "warning: %s %s\n", f.Name, f.SkipReason())
		case !f.InDir:
			return fmt.Errorf("%s is a CNI configuration; pass its directory with -f", f.Name)
		}
	}
	if i := slices.IndexFunc(o.Paths, isDir); i >= 0 {
		r.Dir, err = realDir(o.Paths[i])
	}
	return err
}

// writeManifests stores the fields of pods and NADs that weft-planner reads.
func writeManifests(set *manifests.Set) error {
	type metadata struct {
		Namespace   string            `json:"namespace"`
		Name        string            `json:"name"`
		UID         string            `json:"uid"`
		Annotations map[string]string `json:"annotations"`
	}
	type spec struct {
		Config string `json:"config"`
	}
	type object struct {
		APIVersion string   `json:"apiVersion"`
		Kind       string   `json:"kind"`
		Metadata   metadata `json:"metadata,omitzero"`
		Spec       spec     `json:"spec,omitzero"`
		Items      []object `json:"items,omitempty"`
	}

	list := object{APIVersion: "v1", Kind: "List"}
	for _, p := range set.Pods {
		list.Items = append(list.Items, object{APIVersion: "v1", Kind: "Pod", Metadata: metadata{p.Namespace, p.Name, p.UID, p.Annotations}})
	}
	for _, n := range set.NADs {
		list.Items = append(list.Items, object{
			APIVersion: "k8s.cni.cncf.io/v1",
			Kind:       "NetworkAttachmentDefinition",
			Spec:       spec{n.Config},
			Metadata:   metadata{n.Ref.Namespace, n.Ref.Name, "", n.Annotations()},
		})
	}

	data, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return writeConf(confFile{filepath.Join(manifestsDir, "all.json"), data})
}

// loadManifests parses the request's manifests, reports their errors and stores the objects.
func (i *inside) loadManifests() (*manifests.Set, error) {
	set := &manifests.Set{Namespace: i.Namespace}
	i.objects = traffic.NewObjects()
	set.Visit = func(o manifests.Object) {
		i.noteSkipped(o)
		if err := i.objects.Add(set, o); err != nil {
			i.addError(err)
		}
	}
	for _, f := range i.Manifests {
		set.Add(f.Name, f.Data)
	}
	i.report.Faults = append(i.report.Faults, i.Errors...)
	for _, w := range set.Warnings {
		i.addError(fmt.Errorf("%s: %s", strings.TrimSpace(w.Object+" "+w.Field), w.Text))
	}
	return set, writeManifests(set)
}
