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

	"github.com/weftnet/weft/internal/cni/hostfiles"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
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
	defer root.Close() //nolint:errcheck // opened for reading
	data, err := read(root, containerID)
	if errors.Is(err, fs.ErrNotExist) {
		return fromResults(root, containerID, ifName)
	}
	if err != nil {
		return nil, fmt.Errorf("read scratch file: %w", err)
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
		if c, ok := readResultFile(root, resultName(&a, containerID)); ok {
			a.apply(&c)
		}
		found = append(found, a)
	}
	if err := errors.Join(errs...); err == nil && len(found) > 0 {
		return found, nil
	}
	rest, err := fromResults(root, containerID, ifName)
	return merge(found, rest), errors.Join(append(errs, err)...)
}

// merge adds the attachments in rest whose interface is not in found, keeping the primary network
// first.
func merge(found, rest []Attachment) []Attachment {
	for _, a := range rest {
		switch {
		case slices.ContainsFunc(found, func(b Attachment) bool { return b.IfName == a.IfName }):
		case a.Default:
			found = slices.Insert(found, 0, a)
		default:
			found = append(found, a)
		}
	}
	return found
}

// List returns the sorted IDs of the containers that have a scratch file.
func List(cniDir string) ([]string, error) {
	entries, err := os.ReadDir(cniDir)
	if errors.Is(err, fs.ErrNotExist) || cniDir == "" {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list scratch files: %w", err)
	}
	var ids []string
	for _, e := range entries {
		if e.Type().IsRegular() && checkID(e.Name()) == nil {
			ids = append(ids, e.Name())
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
	defer root.Close() //nolint:errcheck // opened for reading
	switch _, err := read(root, containerID); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read scratch file: %w", err)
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
	defer root.Close() //nolint:errcheck // opened for reading
	names, err := resultNames(root, containerID)
	errs := []error{err}
	for _, name := range append(names, containerID) {
		if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove scratch file: %w", err))
		}
	}
	return errors.Join(errs...)
}

// open returns nil if cniDir is unset or does not exist.
func open(cniDir, containerID string) (*os.Root, error) {
	if err := checkID(containerID); err != nil {
		return nil, fmt.Errorf("read scratch file: container ID %w", err)
	}
	if cniDir == "" {
		return nil, nil
	}
	root, err := os.OpenRoot(cniDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read scratch file: %w", err)
	}
	return root, nil
}

// checkID validates a container ID. CNI uses the same rule as for network names.
func checkID(id string) error { return netconf.NetworkName(id) }

func read(root *os.Root, name string) ([]byte, error) {
	return hostfiles.ReadRegular(root, name, maxBytes)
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
	var c resultFile
	if err := json.Unmarshal(data, &c); err != nil {
		return resultFile{}, false
	}
	if c.Kind == "" && len(c.Result) == 0 && isObject(data) {
		return resultFile{Result: data}, true // before libcni 0.8 the file was the result itself
	}
	return c, c.Kind == cacheKind
}

func isObject(raw []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(raw, &fields) == nil && fields != nil
}

// apply copies the result and the ADD's arguments from c. Files written before libcni 0.8 contain only
// the result.
func (a *Attachment) apply(c *resultFile) {
	if isObject(c.Result) {
		a.Result = c.Result
	}
	if c.Kind == "" {
		return
	}
	a.RuntimeConfig = c.Capability
	pairs := make([]string, 0, len(c.Args))
	for _, pair := range c.Args {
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
	defer dir.Close() //nolint:errcheck // opened for reading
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
		if c, ok := readResultFile(root, name); ok && c.Kind != "" && c.ContainerID != containerID {
			continue
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}

// fromResults builds attachments from the result files alone. The primary network comes first, then
// the others by name length and name, so that net10 follows net9.
func fromResults(root *os.Root, containerID, ifName string) ([]Attachment, error) {
	names, err := resultNames(root, containerID)
	errs := []error{err}
	var found []Attachment
	for _, name := range names {
		c, ok := readResultFile(root, name)
		if !ok || c.Kind == "" || selection.InterfaceName(c.IfName) != nil {
			continue
		}
		network, err := netconf.ParseNetwork(c.Config, "result file "+name)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a := Attachment{Attachment: plan.Attachment{
			Network: network.Name, IfName: c.IfName, Default: c.IfName == ifName, Conf: network,
		}}
		a.apply(&c)
		found = append(found, a)
	}
	slices.SortStableFunc(found, func(a, b Attachment) int {
		switch {
		case a.Default != b.Default && a.Default:
			return -1
		case a.Default != b.Default:
			return 1
		}
		return cmp.Or(cmp.Compare(len(a.IfName), len(b.IfName)), strings.Compare(a.IfName, b.IfName))
	})
	return found, errors.Join(errs...)
}
