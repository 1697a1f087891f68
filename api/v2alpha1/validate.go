// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Configuration limits. The name limits come from the Kubernetes API.
const (
	MaxDriverName    = 63
	MaxPoolName      = 64  // the pool's name is the value of a device attribute
	MaxSlicePoolName = 253 // <node>/<pool>
	MaxPools         = 64
	MaxFilterValues  = 256 // of one field
	MaxIfaces        = 256
	MaxVFCount       = 65535 // a PCI function counts its VFs in 16 bits
	MaxDummyCount    = 4096
	MaxSeconds       = 3600
	MaxAttempts      = 1000000

	maxIfName = 15 // IFNAMSIZ without the terminating NUL
	maxPath   = 1024
	maxDriver = 64 // a kernel driver name must fit in a device attribute
)

// Validate checks the spec independently of a node. The error joins one *field.Error per problem, with
// paths starting at "spec".
func (s *CiliumNetworkDriverNodeConfigSpec) Validate() error {
	return joined(s.Faults(field.NewPath("spec")))
}

// ValidateFor is Validate plus the checks that depend on the node name, which prefixes pool names.
func (s *CiliumNetworkDriverNodeConfigSpec) ValidateFor(node string) error {
	spec := field.NewPath("spec")
	errs := s.Faults(spec)
	if reasons := validation.IsDNS1123Subdomain(node); len(reasons) > 0 {
		errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), node, reasons[0]))
	}
	for i, p := range s.Pools {
		// Faults has already reported a name that is too long by itself.
		if n := len(node) + len("/") + len(p.Name); n > MaxSlicePoolName && len(p.Name) <= MaxPoolName {
			errs = append(errs, field.Invalid(spec.Child("pools").Index(i).Child("name"), p.Name,
				fmt.Sprintf("with the node prefix %q it is %d bytes, the ResourceSlice limit is %d", node, n, MaxSlicePoolName)))
		}
	}
	return joined(errs)
}

// Validate checks the selector and the node spec.
func (s *CiliumNetworkDriverClusterConfigSpec) Validate() error {
	return joined(s.Faults(field.NewPath("spec")))
}

func joined(errs field.ErrorList) error {
	all := make([]error, len(errs))
	for i, f := range errs {
		all[i] = f
	}
	return errors.Join(all...)
}

// Faults returns the errors of Validate with field paths below path.
func (s *CiliumNetworkDriverClusterConfigSpec) Faults(path *field.Path) field.ErrorList {
	var errs field.ErrorList
	if s.NodeSelector != nil {
		errs = append(errs, validateSelector(path.Child("nodeSelector"), s.NodeSelector)...)
	}
	if s.Spec == nil {
		return append(errs, field.Required(path.Child("spec"), "the configuration for the selected nodes"))
	}
	return append(errs, s.Spec.Faults(path.Child("spec"))...)
}

// validateSelector adds the valid operators to the upstream error, which omits them.
func validateSelector(path *field.Path, selector *metav1.LabelSelector) field.ErrorList {
	errs := metav1validation.ValidateLabelSelector(selector, metav1validation.LabelSelectorValidationOptions{}, path)
	for _, f := range errs {
		if strings.HasSuffix(f.Field, ".operator") {
			f.Detail = "must be In, NotIn, Exists or DoesNotExist"
		}
	}
	return errs
}

// Faults returns the errors of Validate with field paths below path.
func (s *CiliumNetworkDriverNodeConfigSpec) Faults(path *field.Path) field.ErrorList {
	var errs field.ErrorList
	if s.DriverName != "" {
		errs = append(errs, subdomain(path.Child("driverName"), s.DriverName, MaxDriverName)...)
	}
	errs = append(errs, between(path.Child("draRegistrationRetryInterval"), s.DRARegistrationRetryInterval, MaxSeconds)...)
	errs = append(errs, between(path.Child("draRegistrationTimeout"), s.DRARegistrationTimeout, MaxSeconds)...)
	errs = append(errs, between(path.Child("draRegistrationMaxAttempts"), s.DRARegistrationMaxAttempts, MaxAttempts)...)
	if m := s.DeviceManagerConfigs; m != nil {
		at := path.Child("deviceManagerConfigs")
		if m.SRIOV != nil {
			errs = append(errs, m.SRIOV.validate(at.Child("sriov"))...)
		}
		if m.HostNIC != nil {
			names := DeviceFilter{IfNames: m.HostNIC.IfNames} // the same key and rules
			errs = append(errs, names.validate(at.Child("hostNIC"))...)
		}
		if m.Dummy != nil {
			errs = append(errs, between(at.Child("dummy", "count"), int64(m.Dummy.Count), MaxDummyCount)...)
		}
	}
	return append(errs, validatePools(path.Child("pools"), s.Pools)...)
}

func (c *SRIOVConfig) validate(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	root := c.SysBusPCIDevPath
	where := at.Child("sysBusPCIDevPath")
	switch {
	case root == "":
	case len(root) > maxPath:
		errs = append(errs, field.TooLong(where, root, maxPath))
	case !path.IsAbs(root) || strings.ContainsRune(root, 0):
		errs = append(errs, field.Invalid(where, root, "must be an absolute path, the root of sysfs"))
	case path.Clean(root) != strings.TrimSuffix(root, "/") && root != "/":
		errs = append(errs, field.Invalid(where, root, "must be a path without ., .. and double slashes: "+path.Clean(root)))
	}
	if len(c.Ifaces) > MaxIfaces {
		errs = append(errs, field.TooMany(at.Child("ifaces"), len(c.Ifaces), MaxIfaces))
	}
	seen := map[string]bool{}
	for i, iface := range c.Ifaces {
		at := at.Child("ifaces").Index(i)
		errs = append(errs, ifName(at.Child("ifName"), iface.IfName)...)
		if seen[iface.IfName] {
			errs = append(errs, field.Duplicate(at.Child("ifName"), iface.IfName))
		}
		seen[iface.IfName] = true
		errs = append(errs, between(at.Child("vfCount"), int64(iface.VFCount), MaxVFCount)...)
	}
	return errs
}

func validatePools(at *field.Path, pools []DevicePool) field.ErrorList {
	var errs field.ErrorList
	if len(pools) > MaxPools {
		errs = append(errs, field.TooMany(at, len(pools), MaxPools))
	}

	names := map[string]bool{}
	links := map[string]int{}
	for i, p := range pools {
		at := at.Index(i)
		if p.Name == "" {
			errs = append(errs, field.Required(at.Child("name"), "every pool needs a name"))
		} else {
			errs = append(errs, subdomain(at.Child("name"), p.Name, MaxPoolName)...)
		}
		if names[p.Name] {
			errs = append(errs, field.Duplicate(at.Child("name"), p.Name))
		}
		names[p.Name] = true

		if p.Filter == nil {
			continue
		}
		errs = append(errs, p.Filter.validate(at.Child("filter"))...)
		if p.Shared && !slices.Equal(p.Filter.DeviceManagers, []string{"rdma"}) {
			errs = append(errs, field.Invalid(at.Child("shared"), true, "needs filter.deviceManagers: [rdma], because a link can be in only one pod"))
		}

		for j, link := range p.Filter.IfNames {
			if first, seen := links[link]; !seen {
				links[link] = i
			} else if first != i {
				errs = append(errs, field.Invalid(at.Child("filter", "ifNames").Index(j), link,
					fmt.Sprintf("already listed in pools[%d] (%q); a device can be in only one pool", first, pools[first].Name)))
			}
		}
	}
	return errs
}

func (f *DeviceFilter) validate(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for _, list := range []struct {
		name   string
		values []string
		check  func(*field.Path, string) field.ErrorList
	}{
		{"deviceManagers", f.DeviceManagers, manager},
		{"ifNames", f.IfNames, ifName},
		{"pfNames", f.PFNames, ifName},
		{"parentIfNames", f.ParentIfNames, ifName},
		{"pciAddrs", f.PCIAddrs, pciAddr},
		{"vendorIDs", f.VendorIDs, pciID},
		{"deviceIDs", f.DeviceIDs, pciID},
		{"drivers", f.Drivers, driver},
	} {
		at := at.Child(list.name)
		if len(list.values) > MaxFilterValues {
			errs = append(errs, field.TooMany(at, len(list.values), MaxFilterValues))
		}
		seen := map[string]bool{}
		for i, v := range list.values {
			errs = append(errs, list.check(at.Index(i), v)...)
			if seen[v] {
				errs = append(errs, field.Duplicate(at.Index(i), v))
			}
			seen[v] = true
		}
	}
	return errs
}

func between(at *field.Path, n, limit int64) field.ErrorList {
	if n < 0 || n > limit {
		return field.ErrorList{field.Invalid(at, n, fmt.Sprintf("must be 0 to %d", limit))}
	}
	return nil
}

func subdomain(at *field.Path, name string, limit int) field.ErrorList {
	if len(name) > limit {
		return field.ErrorList{field.Invalid(at, name, fmt.Sprintf("is %d bytes, the limit is %d", len(name), limit))}
	}
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		const want = "must be a lower-case DNS subdomain: dot-separated labels of a-z, 0-9 and hyphens that start and end with a letter or digit"
		return field.ErrorList{field.Invalid(at, name, want)}
	}
	return nil
}

// ifName applies the kernel's rules for link names.
func ifName(at *field.Path, name string) field.ErrorList {
	if reason := checkLinkName(name); reason != "" {
		return field.ErrorList{field.Invalid(at, name, reason)}
	}
	return nil
}

func checkLinkName(name string) string {
	switch {
	case name == "":
		return "must not be empty"
	case len(name) > maxIfName:
		return fmt.Sprintf("is %d bytes, the limit for interface names is %d", len(name), maxIfName)
	case name == "." || name == "..":
		return "is not a valid interface name"
	}
	for _, c := range []byte(name) {
		// The kernel checks bytes and treats 0xa0 as white space.
		if c == '/' || c == ':' || c == 0 || c == ' ' || c == 0xa0 || (c >= '\t' && c <= '\r') {
			return "must not contain a slash, colon or white space"
		}
	}
	return ""
}

func manager(at *field.Path, name string) field.ErrorList {
	if name == "" || len(name) > MaxDriverName {
		return field.ErrorList{field.Invalid(at, name, "must be the name of a device manager: sr-iov, dummy, host-nic, rdma")}
	}
	return nil
}

func driver(at *field.Path, name string) field.ErrorList {
	if len(name) > maxDriver {
		return field.ErrorList{field.Invalid(at, name, fmt.Sprintf("is %d bytes, the limit is %d", len(name), maxDriver))}
	}
	return nil
}

func pciAddr(at *field.Path, addr string) field.ErrorList {
	if !regexp.MustCompile(`^[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$`).MatchString(addr) {
		return field.ErrorList{field.Invalid(at, addr, "must be a PCI address with domain, in lower case, such as 0000:03:00.2")}
	}
	return nil
}

func pciID(at *field.Path, id string) field.ErrorList {
	if !regexp.MustCompile(`^0x[0-9a-f]{4}$`).MatchString(id) {
		return field.ErrorList{field.Invalid(at, id, "must be 0x and four hexadecimal digits in lower case, such as 0x15b3")}
	}
	return nil
}
