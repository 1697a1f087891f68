// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package compat_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/test/metricsdoc"
)

// configSurface lists make targets, and config keys and chart values with their defaults.
func configSurface(t *testing.T) []string {
	t.Helper()
	items := matches("make ", `(?m)^([a-z0-9-]+):.*## `, read(t, "Makefile"))
	for _, key := range netconf.Keys() {
		items = append(items, withDefault("cni-key "+key.Name, key.Default)...)
	}
	for _, key := range config.Keys() {
		items = append(items, withDefault("agent-key "+key.Name, key.Default)...)
	}
	for _, key := range config.ConfKeys() {
		items = append(items, "agent-key cni."+key)
	}
	var values schema
	must(t, json.Unmarshal([]byte(read(t, "deploy/helm/weft/values.schema.json")), &values))
	var defaults any
	must(t, yaml.Unmarshal([]byte(read(t, "deploy/helm/weft/values.yaml")), &defaults))
	return slices.Concat(items, values.paths("chart-value "), leaves("default chart-value", " ", defaults))
}

// withDefault lists a key and its literal default. A default in parentheses is a description.
func withDefault(key, value string) []string {
	if value == "" || value[0] == '(' {
		return []string{key}
	}
	return []string{key, "default " + key + " " + value}
}

// leaves lists the scalars and empty collections of a JSON value, each after its path.
func leaves(path, separator string, value any) (items []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			items = append(items, leaves(path+separator+key, ".", inner)...)
		}
	case []any:
		for i, inner := range value {
			items = append(items, leaves(path+separator+strconv.Itoa(i), ".", inner)...)
		}
	}
	if len(items) > 0 {
		return items
	}
	text, _ := json.Marshal(value)
	return []string{path + " " + string(text)}
}

// metricSurface lists each metric with its labels and type. The metrics packages test that the
// reference page agrees with their registries.
func metricSurface(t *testing.T) (items []string) {
	t.Helper()
	for _, m := range metricsdoc.Rows(read(t, "docs/reference/metrics.md")) {
		items = append(items, "metric "+m)
	}
	return items
}

type schema struct {
	Properties map[string]json.RawMessage
}

func (s schema) paths(prefix string) (paths []string) {
	for name, raw := range s.Properties {
		var inner schema
		if json.Unmarshal(raw, &inner) == nil { // the schema false forbids a value
			paths = append(append(paths, prefix+name), inner.paths(prefix+name+".")...)
		}
	}
	return paths
}

// commandSurface lists binaries, the commands, flags and defaults that their help shows, and the exit
// code for invalid usage.
func commandSurface(t *testing.T, bin string) (items []string) {
	t.Helper()
	entries, err := os.ReadDir("cmd")
	must(t, err)
	for _, entry := range entries {
		items = append(items, "binary "+entry.Name())
	}

	for queue := []string{"weft", "weft-agent", "weft-operator"}; len(queue) > 0; queue = queue[1:] {
		command := queue[0]
		args := strings.Fields(command + " --help")
		out, err := exec.CommandContext(t.Context(), filepath.Join(bin, args[0]), args[1:]...).Output()
		must(t, err)
		_, flags, _ := strings.Cut(string(out), "Flags:\n")
		items = append(items, matches("command weft-agent ", `(?m)^  weft-agent \[?([a-z][a-z-]+)`, string(out))...)
		// A flag's description can span lines, and ends with its default.
		for _, m := range regexp.MustCompile(`(?m)^ {2,6}(?:-\w, )?(--[a-z-]+)(?:.|\n {8})*\(default (.*)\)$`).FindAllStringSubmatch(flags, -1) {
			items = append(items, "default flag "+command+" "+m[1]+" "+m[2])
		}

		invalid := exec.CommandContext(t.Context(), filepath.Join(bin, args[0]), append(args[1:len(args)-1], "--no-such-flag")...)
		invalid.Run()
		items = append(items, "exit "+command+" --no-such-flag "+strconv.Itoa(invalid.ProcessState.ExitCode()))

		names := []string{command}
		for _, aliases := range matches("", `(?s)Aliases:\n(.*?)\n\n`, string(out)) {
			names = matches(command[:strings.LastIndex(command, " ")+1], `([^,\s]+)`, aliases)
		}
		for _, name := range names {
			items = slices.Concat(items, []string{"command " + name},
				matches("flag "+name+" ", `(?m)(?:^ {2,6}(?:-\w, )?|\(al\w+: )(--[a-z-]+)`, flags),
				matches("flag "+name+" ", `(?m)^  (-\w), `, flags))
		}
		for _, list := range matches("", `(?s) Commands:\n(.*?)\n\n`, string(out)) {
			queue = append(queue, matches(command+" ", `(?m)^  (\S+)`, list)...)
		}
	}
	return items
}

// matches returns prefix plus the first group of each match.
func matches(prefix, pattern, text string) (items []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		items = append(items, prefix+m[1])
	}
	return items
}
