// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

const helpWidth = 80

// addGroup adds commands that the help lists under a heading of their own.
func addGroup(root *cobra.Command, name string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: name, Title: name + " Commands:"})
	for _, cmd := range commands {
		cmd.GroupID = name
		root.AddCommand(cmd)
	}
}

// writeHelp prints cobra's help page within helpWidth columns.
func writeHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), "\n\n") {
		if !strings.HasPrefix(paragraph, "\t") { // a command in the help of completion
			paragraph = wrap("", paragraph)
		}
		fmt.Fprintf(w, "%s\n\n", paragraph)
	}
	for line := range strings.SplitSeq(strings.TrimSpace(cmd.UsageString()), "\n") {
		if len(line) > helpWidth && !strings.Contains(cmd.Example, line) { // a wrapped example could not be pasted
			columns := leadingColumns.FindString(line)
			line = wrap(columns, line[len(columns):])
		}
		fmt.Fprintln(w, line)
	}
}

var (
	// leadingColumns matches what precedes the description of a flag or a command.
	leadingColumns = regexp.MustCompile(`^(?: +-.*?  +|  [a-z-]+ +| *)`)
	// helpWord keeps a flag's default on one line.
	helpWord = regexp.MustCompile(`\(default \S+\)|\S+`)
)

// wrap fills lines with the words of text. The first starts with prefix, and the others with as many spaces.
func wrap(prefix, text string) string {
	lines := []string{prefix}
	for i, word := range helpWord.FindAllString(text, -1) {
		switch last := &lines[len(lines)-1]; {
		case i == 0:
			*last += word
		case len(*last)+1+len(word) <= helpWidth:
			*last += " " + word
		default:
			lines = append(lines, strings.Repeat(" ", len(prefix))+word)
		}
	}
	return strings.Join(lines, "\n")
}
