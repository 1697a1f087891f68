// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package multuscache

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/host/regular"
)

const (
	resultsDir = "results"
	cacheKind  = "cniCacheV1"
	// maxBytes limits the size of one cache file.
	maxBytes = 64 << 20
)

// Attachment is an attachment that Multus created or started to create.
type Attachment struct {
	plan.Attachment
	// Result is the ADD result, passed to DEL as prevResult. It is nil if unknown.
	Result []byte
}

// resultFile is the content of a file in results/.
type resultFile struct {
	Kind        string                     `json:"kind"`
	ContainerID string                     `json:"containerId"`
	Config      []byte                     `json:"config"` // in JSON: base64
	IfName      string                     `json:"ifName"`
	Netns       string                     `json:"netns"` // since libcni 1.2
	Args        [][2]string                `json:"cniArgs"`
	Capability  map[string]json.RawMessage `json:"capabilityArgs"`
	Result      json.RawMessage            `json:"result"`
}

// Load returns a container's attachments in creation order. ifName is the primary interface, which the
// scratch file does not record. Missing files are not an error.
//
// Result files supply Result, RuntimeConfig and Args. Without one, RuntimeConfig comes from the
// scratch file and Args is empty, so the caller's CNI_ARGS apply.
//
// The returned attachments are usable even when the error lists corrupt entries.
func Load(cniDir, containerID, ifName string) ([]Attachment, error) {
	root, err := open(cniDir, containerID)
	if root == nil {
		return nil, err
	}
	defer root.Close()

	data, err := read(root, containerID)
	if errors.Is(err, fs.ErrNotExist) { // Multus removes it even when its DEL fails
		return addResults(nil, root, containerID, ifName)
	}
	if err != nil {
		return nil, fmt.Errorf("read cache file: %w", err)
	}

	entries, err := Parse(data)
	errs := []error{err}
	var found []Attachment
	for _, e := range entries {
		a, err := e.attachment(ifName)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		f, ok := readResultFile(root, resultName(&a, containerID))
		if ok {
			a.apply(&f)
		}
		a.restorePlugins(e.Plugins, f.Config)
		found = append(found, a)
	}

	// Some attachments have only a result file: those hot-plugged through thick Multus' socket,
	// and those whose scratch entry is corrupt.
	found, err = addResults(found, root, containerID, ifName)
	return found, errors.Join(append(errs, err)...)
}

// restorePlugins replaces plugin configurations that Multus may have stripped (see Entry.Plugins).
// The result file's config is the second choice, because it omits plugins from a subdirectory.
func (a *Attachment) restorePlugins(confs [][]byte, resultConfig []byte) {
	if plugins, err := netconf.ParseChained(confs, ""); err == nil && len(plugins) > 0 {
		a.Conf.Plugins = plugins
	} else if network, err := netconf.ParseNetwork(resultConfig, ""); err == nil && !network.PluginsIgnored {
		copy(a.Conf.Plugins, network.Plugins)
	}
}

// List returns the sorted IDs of the containers that have a scratch file.
func List(cniDir string) ([]string, error) {
	entries, err := os.ReadDir(cniDir)
	if errors.Is(err, fs.ErrNotExist) || cniDir == "" {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list cache files: %w", err)
	}
	var ids []string
	for _, file := range entries {
		if file.Type().IsRegular() && checkID(file.Name()) == nil {
			ids = append(ids, file.Name())
		}
	}
	return ids, nil
}

// Forget removes the files of a container for which Load returned nothing because the scratch file is
// corrupt or empty. It keeps them after a read error, which may be temporary.
func Forget(cniDir, containerID string) error {
	root, err := open(cniDir, containerID)
	if root == nil {
		return err
	}
	defer root.Close()
	switch _, err := read(root, containerID); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read cache file: %w", err)
	}
	return Remove(cniDir, containerID)
}

// Remove deletes a container's cache files. The scratch file goes last, so that the cleanup is
// repeated after a crash.
func Remove(cniDir, containerID string) error {
	root, err := open(cniDir, containerID)
	if root == nil {
		return err
	}
	defer root.Close()
	names, err := resultNames(root, containerID)
	errs := []error{err}
	for _, name := range append(names, containerID) {
		if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove cache file: %w", err))
		}
	}
	return errors.Join(errs...)
}

// open returns nil if cniDir is unset or does not exist.
func open(cniDir, containerID string) (*os.Root, error) {
	if err := checkID(containerID); err != nil {
		return nil, fmt.Errorf("read cache file: container ID %w", err)
	}
	if cniDir == "" {
		return nil, nil
	}
	root, err := os.OpenRoot(cniDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read cache file: %w", err)
	}
	return root, nil
}

// checkID validates a container ID. CNI uses the same rule as for network names.
func checkID(id string) error { return netconf.NetworkName(id) }

func read(root *os.Root, name string) ([]byte, error) {
	return regular.ReadIn(root, name, maxBytes)
}

func resultName(a *Attachment, containerID string) string {
	return path.Join(resultsDir, a.Conf.Name+"-"+containerID+"-"+a.IfName)
}

// readResultFile treats a corrupt file as missing: libcni does not write it atomically.
func readResultFile(root *os.Root, name string) (resultFile, bool) {
	data, err := read(root, name)
	if err != nil {
		return resultFile{}, false
	}
	return decodeResultFile(data)
}

func decodeResultFile(data []byte) (resultFile, bool) {
	var f resultFile
	if err := json.Unmarshal(data, &f); err != nil {
		return resultFile{}, false
	}
	if f.Kind == "" && len(f.Result) == 0 && isObject(data) {
		return resultFile{Result: data}, true // before libcni 0.8 the file was the result itself
	}
	return f, f.Kind == cacheKind
}

func isObject(raw []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(raw, &fields) == nil && fields != nil
}

// apply copies the result and the ADD's arguments from file. Files written before libcni 0.8 contain only
// the result.
func (a *Attachment) apply(file *resultFile) {
	if isObject(file.Result) {
		a.Result = file.Result
	}
	if file.Kind == "" {
		return
	}
	a.RuntimeConfig = file.Capability
	pairs := make([]string, 0, len(file.Args))
	for _, pair := range file.Args {
		pairs = append(pairs, pair[0]+"="+pair[1])
	}
	a.Args = strings.Join(pairs, ";")
}

// resultNames lists a container's result files. Network names may contain "-", so it searches the file
// name for the container ID and confirms the match in the content.
func resultNames(root *os.Root, containerID string) ([]string, error) {
	dir, err := root.Open(resultsDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list result files: %w", err)
	}
	defer dir.Close()
	all, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, fmt.Errorf("list result files: %w", err)
	}
	var names []string
	for _, name := range all {
		if !strings.Contains(name, "-"+containerID+"-") {
			continue
		}
		name = path.Join(resultsDir, name)
		if f, ok := readResultFile(root, name); ok && f.Kind != "" && f.ContainerID != containerID {
			continue
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}

// addResults adds the attachments that have a result file and are missing from known. The primary
// network goes first, the others last, ordered so that net10 follows net9.
func addResults(known []Attachment, root *os.Root, containerID, ifName string) ([]Attachment, error) {
	names, err := resultNames(root, containerID)
	errs := []error{err}

	var found []Attachment
	for _, name := range names {
		f, ok := readResultFile(root, name)
		if !ok || f.Kind == "" || selection.InterfaceName(f.IfName) != nil ||
			slices.ContainsFunc(slices.Concat(known, found), func(a Attachment) bool { return a.IfName == f.IfName }) {
			continue
		}
		network, err := netconf.ParseNetwork(f.Config, "result file "+name)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a := Attachment{
			Network: network.Name,
			IfName:  f.IfName,
			Default: f.IfName == ifName,
			Conf:    network,
		}
		a.apply(&f)
		if a.Default {
			known = slices.Insert(known, 0, a)
		} else {
			found = append(found, a)
		}
	}

	slices.SortStableFunc(found, func(a, b Attachment) int {
		return cmp.Or(cmp.Compare(len(a.IfName), len(b.IfName)), strings.Compare(a.IfName, b.IfName))
	})
	return append(known, found...), errors.Join(errs...)
}
