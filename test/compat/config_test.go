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
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// configSurface lists config keys, chart values and make targets.
func configSurface(t *testing.T) []string {
	t.Helper()
	items := matches("make ", `(?m)^([a-z0-9-]+):.*## `, read(t, "Makefile"))
	for _, key := range netconf.Keys() {
		items = append(items, "cni-key "+key.Name)
	}
	for _, key := range config.Keys() {
		items = append(items, "agent-key "+key.Name)
	}
	for _, key := range config.ConfKeys() {
		items = append(items, "agent-key cni."+key)
	}
	var values schema
	must(t, json.Unmarshal([]byte(read(t, "deploy/helm/weft/values.schema.json")), &values))
	return append(items, values.paths("chart-value ")...)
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

// commandSurface lists binaries, and the commands and flags that their help shows.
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
		names := []string{command}
		for _, aliases := range matches("", `Aliases:\n(.*)`, string(out)) {
			names = matches(command[:strings.LastIndex(command, " ")+1], `([^, ]+)`, aliases)
		}
		for _, name := range names {
			items = slices.Concat(items, []string{"command " + name},
				matches("flag "+name+" ", `(?m)(?:^ {2,6}(?:-\w, )?|\(al\w+: )(--[a-z-]+)`, flags),
				matches("flag "+name+" ", `(?m)^  (-\w), `, flags))
		}
		_, list, _ := strings.Cut(string(out), "Available Commands:\n")
		list, _, _ = strings.Cut(list, "\n\n")
		queue = append(queue, matches(command+" ", `(?m)^  (\S+)`, list)...)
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
