// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package manifests reads pods and NetworkAttachmentDefinitions from a directory of
// ordinary Kubernetes YAML and JSON, for weft-planner and weft sandbox.
//
// The directory is read as kubectl apply -f DIR reads it: the files *.yaml, *.yml
// and *.json of the directory itself, not of those below it, in the order of their
// names; files of several documents; lists. Kinds other than Pod, what makes pods (a
// Deployment or the like) and NetworkAttachmentDefinition are passed over. What stands
// later replaces what stood earlier under the same name.
//
// Invariants: a broken document is a warning that names its file and line, and
// takes nothing else with it (for JSON: nothing before it, since where the next
// value begins is unknown); values are taken as the strings that they are, so that
// spec.config keeps every byte; any bytes end in a Set and warnings, within bounds,
// never in a panic or a hang.
//
// It does not judge what annotations and configurations say: that is plan.
//
// Implements: architecture 4.1 (manifests), docs/development/cni-rules.md 1.5.
package manifests

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostfiles"
	"github.com/weftnet/weft/internal/cni/plan"
)

// Limits of Read, which runs during a CNI ADD.
const (
	maxFiles     = 4096
	maxFileBytes = 16 << 20
	maxWarnings  = 100
)

// Place is the position of an object in a file.
type Place struct {
	File string
	Line int // 1-based
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// Mark is the position of a value in a file.
type Mark struct {
	Line   int // 1-based
	Column int // 1-based; 0 for a JSON value, which never spans lines
}

// Pod is a Pod or the pod template of a workload.
type Pod struct {
	plan.Pod
	Place Place
	// HostNetwork pods never reach a CNI plugin.
	HostNetwork bool
	// The remaining fields are filled in only if Set.Inspect is set. Marks is keyed by field path,
	// such as "metadata.annotations.<key>".
	Marks  map[string]Mark
	Limits map[string]int
	Claims bool
}

// Problem describes a malformed or duplicate manifest.
type Problem struct {
	Place Place
	Field string
	Text  string
	// Skipped is set if the problem kept the object out of the Set.
	Skipped bool
}

// NAD is a NetworkAttachmentDefinition.
type NAD struct {
	Ref plan.NADRef
	plan.NAD
	Place Place
	Marks map[string]Mark // see Pod.Marks
}

// Set holds pods and NADs in order of first appearance. A workload counts as one pod named KIND.NAME,
// such as deployment.web.
type Set struct {
	Pods     []Pod
	NADs     []NAD
	Warnings []cnierr.Warning

	// Inspect, if set, receives all problems instead of Warnings, and enables Marks.
	Inspect func(Problem)

	pods map[plan.NADRef]int // namespace and name → index in Pods
	nads map[plan.NADRef]int
	more int // warnings beyond maxWarnings
}

// Read reads the *.yaml, *.yml and *.json files directly in dir, in name order. It fails, with CNI
// error 7, only if dir itself is unreadable.
func Read(dir string) (*Set, error) {
	object := "manifests directory " + dir
	d, err := hostfiles.OpenDir(dir)
	if err != nil {
		return nil, &cnierr.Fault{Code: cnierr.Config, Object: object, Text: "cannot be opened: " + hostfiles.Cause(err).Error(), Err: err}
	}
	defer d.Close() //nolint:errcheck // nothing was written
	names, err := list(d)
	if err != nil {
		return nil, &cnierr.Fault{Code: cnierr.Config, Object: object, Text: "cannot be read: " + hostfiles.Cause(err).Error(), Err: err}
	}
	s := &Set{}
	if len(names) > maxFiles {
		s.warn(object, "", "only the first %d of %d files are read", maxFiles, len(names))
		names = names[:maxFiles]
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		data, err := d.ReadRegular(name, maxFileBytes)
		if err != nil {
			s.warn("file "+path, "", "%v; it is skipped", hostfiles.Cause(err))
			continue
		}
		s.Add(path, data)
	}
	s.finish()
	return s, nil
}

func list(d *hostfiles.Dir) ([]string, error) {
	names, err := d.Names()
	names = slices.DeleteFunc(names, func(n string) bool {
		return !slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(n))
	})
	slices.Sort(names)
	return names, err
}

// Add parses data into the set. file is used only in positions.
func (s *Set) Add(file string, data []byte) {
	p := &parser{set: s, file: file}
	p.parse(data)
}

// finish reports how many warnings were dropped.
func (s *Set) finish() {
	if s.more > 0 {
		s.Warnings = append(s.Warnings, cnierr.Warning{Object: "manifests", Text: fmt.Sprintf("%d more warnings", s.more)})
		s.more = 0
	}
}

func (s *Set) warn(object, field, format string, args ...any) {
	if len(s.Warnings) >= maxWarnings {
		s.more++
		return
	}
	s.Warnings = append(s.Warnings, cnierr.Warning{Object: object, Field: field, Text: fmt.Sprintf(format, args...)})
}

func (s *Set) problem(pl Place, skipped bool, field, format string, args ...any) {
	if s.Inspect != nil {
		s.Inspect(Problem{Place: pl, Field: field, Text: fmt.Sprintf(format, args...), Skipped: skipped})
		return
	}
	s.warn("file "+pl.String(), field, format, args...)
}

func (s *Set) addPod(p Pod) {
	key := plan.NADRef{Namespace: p.Namespace, Name: p.Name}
	if i, ok := s.pods[key]; ok {
		s.problem(p.Place, false, "", "pod %s/%s is also defined at %s; the later definition is used", p.Namespace, p.Name, s.Pods[i].Place)
		s.Pods[i] = p
		return
	}
	if s.pods == nil {
		s.pods = map[plan.NADRef]int{}
	}
	s.pods[key] = len(s.Pods)
	s.Pods = append(s.Pods, p)
}

func (s *Set) addNAD(n NAD) {
	if i, ok := s.nads[n.Ref]; ok {
		s.problem(n.Place, false, "", "NetworkAttachmentDefinition %s/%s is also defined at %s; the later definition is used",
			n.Ref.Namespace, n.Ref.Name, s.NADs[i].Place)
		s.NADs[i] = n
		return
	}
	if s.nads == nil {
		s.nads = map[plan.NADRef]int{}
	}
	s.nads[n.Ref] = len(s.NADs)
	s.NADs = append(s.NADs, n)
}

// Pod returns a copy of a pod, or CNI error 11 if the set does not contain it.
func (s *Set) Pod(namespace, name string) (*plan.Pod, error) {
	i, ok := s.pods[plan.NADRef{Namespace: namespace, Name: name}]
	if !ok {
		return nil, cnierr.New(cnierr.TryLater, "pod "+namespace+"/"+name, "", "is not known yet: no file in the manifests directory defines it")
	}
	pod := s.Pods[i].Pod
	pod.Annotations = maps.Clone(pod.Annotations)
	return &pod, nil
}

// NAD returns a NAD, with Found unset if the set does not contain it.
func (s *Set) NAD(ref plan.NADRef) plan.NAD {
	if i, ok := s.nads[ref]; ok {
		return s.NADs[i].NAD
	}
	return plan.NAD{}
}
