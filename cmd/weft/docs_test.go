// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// Every weft command in a code block of the manual must exist and accept its flags.
func TestDocumentedCommandsParse(t *testing.T) {
	command := regexp.MustCompile(`(?m)^ *(?:bin/|kubectl )?weft ([^#|&>\n]+)`)
	seen := 0
	for _, page := range manual.Pages(t) {
		for _, m := range command.FindAllStringSubmatch(strings.Join(page.Commands(), "\n"), -1) {
			seen++
			cmd, args, err := newRoot().Find(strings.Fields(m[1]))
			if err == nil {
				err = cmd.ParseFlags(args)
			}
			if err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: weft %s: %v", page.Name, m[1], err)
			}
		}
	}
	if seen == 0 {
		t.Error("found no commands")
	}
}
