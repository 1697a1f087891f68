// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/weftnet/weft/vmistatus"
)

const (
	vmStatusFile = "vmistatus/README.md"
	tablesBegin  = "<!-- Tables: written by make generate from vmistatus: edit them there. -->\n"
	tablesEnd    = "<!-- End of tables. -->\n"
)

// vmStatus returns vmStatusFile with its generated tables replaced.
func vmStatus() ([]byte, error) {
	text, err := os.ReadFile(vmStatusFile)
	if err != nil {
		return nil, err
	}
	before, rest, ok := bytes.Cut(text, []byte(tablesBegin))
	_, after, end := bytes.Cut(rest, []byte(tablesEnd))
	if !ok || !end {
		return nil, errors.New(vmStatusFile + ": the table markers are missing")
	}
	return []byte(string(before) + tablesBegin + vmTables() + tablesEnd + string(after)), nil
}

func vmTables() string {
	var b strings.Builder
	b.WriteString("\n| Entry | Sources of each field, in order of precedence |\n|---|---|\n")
	for kind := range vmistatus.NumKinds {
		var fields []string
		for _, r := range vmistatus.Precedence() {
			if r.Kind == kind.String() && r.Field != vmistatus.InfoSource.String() {
				fields = append(fields, fmt.Sprintf("`%s`: %s", r.Field, strings.Join(r.Sources, ", ")))
			}
		}
		fmt.Fprintf(&b, "| %s | %s |\n", kind, strings.Join(fields, "; "))
	}
	b.WriteString("\n| Rule | Meaning |\n|---|---|\n")
	for _, r := range vmistatus.Rules() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", r, cell(r.Meaning()))
	}
	b.WriteString("\n| Warning | Meaning |\n|---|---|\n")
	for _, c := range vmistatus.Codes() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", c, cell(c.Meaning()))
	}
	b.WriteString("\n")
	return b.String()
}
