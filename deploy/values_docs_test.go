// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package deploy

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// helmValues returns the Helm values that a line names, each as PATH or PATH=VALUE: the arguments of
// --set, and inline code that starts like a chart value or an agent key.
func helmValues(root schema, line string) (values []string) {
	for _, m := range regexp.MustCompile("--set(?:-string)? '?([^\\s'`]+)").FindAllStringSubmatch(line, -1) {
		values = append(values, strings.Split(regexp.MustCompile(`\{.*?\}`).ReplaceAllString(m[1], "{}"), ",")...)
	}
	for _, m := range regexp.MustCompile("`(([a-zA-Z]+)(?:\\.[a-zA-Z]+)*)(?:(?:=|: )([^`]+))?`").FindAllStringSubmatch(line, -1) {
		path, first, value := m[1], m[2], m[3]
		_, inChart := root.Properties[first]
		_, inAgent := root.Properties["agent"].Properties["config"].Properties[first]
		switch {
		case !inChart && !inAgent, slices.Contains([]string{"cni", "log"}, path):
		case value == "":
			values = append(values, path)
		default:
			values = append(values, path+"="+value)
		}
	}
	// Cilium's Helm values, keys of a NAD, and file names.
	foreign := regexp.MustCompile(`^(cni\.(exclusive|chainingTarget|confPath|binPath)|ipam\.(type|range|routes|gateway))\b|\.(yaml|sock|go)$`)
	return slices.DeleteFunc(values, foreign.MatchString)
}

// checkValue returns an error if the chart's schema rejects PATH or PATH=VALUE.
func checkValue(s schema, setting string) error {
	path, value, assigned := strings.Cut(setting, "=")
	for key := range strings.SplitSeq(path, ".") {
		next, ok := s.Properties[key]
		if !ok && s.AdditionalProperties == false {
			return fmt.Errorf("the chart has no value %s; docs/reference/configuration.md has the full paths", path)
		}
		s = next
	}
	valid := s.Enum
	if s.Type == "boolean" {
		valid = []any{true, false}
	}
	if assigned && valid != nil && !slices.ContainsFunc(valid, func(v any) bool { return fmt.Sprint(v) == value }) {
		return fmt.Errorf("%s is %s, want one of %v", path, value, valid)
	}
	return nil
}

func TestChartAcceptsDocumentedValues(t *testing.T) {
	root := valuesSchema(t)
	all := pages(t)
	seen := 0
	for name, page := range all {
		for i, line := range page {
			if filepath.Base(name) == "configuration.md" { // only the second column has Helm values
				line = strings.Split(line+"||", "|")[2]
			}
			for _, value := range helmValues(root, line) {
				seen++
				if err := checkValue(root, value); err != nil {
					t.Errorf("%s:%d: the chart refuses a documented value: %v", name, i+1, err)
				}
			}
		}
	}
	if seen == 0 {
		t.Error("found no Helm values in the docs")
	}
}

func TestWrongHelmValuesAreFound(t *testing.T) {
	root := valuesSchema(t)
	for _, line := range []string{
		"Set `cni.concurrentPlugins`.", "Set `pprof: true`.", "Set `networkDriver.sysfs`.", "Set `agent.config.cni.hotPlug`.",
		"Set `vmi.mode=on`.", "    helm upgrade --set ipam.enabled=true,services.enable=true", "    helm upgrade --set ipam.enabled=yes",
	} {
		if !slices.ContainsFunc(helmValues(root, line), func(v string) bool { return checkValue(root, v) != nil }) {
			t.Errorf("%q is accepted, want an error", line)
		}
	}
}
