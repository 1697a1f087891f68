// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestArchitectureListsEveryDirectoryOfInternal(t *testing.T) {
	_, table, _ := strings.Cut(sources(t, ".md")["docs/development/architecture.md"], "\n| Layer | Package | Contents |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	listed := code.FindAllString(table, -1)
	directories, err := os.ReadDir("internal")
	require.NoError(t, err)

	for _, d := range directories {
		assert.Contains(t, listed, "`"+d.Name()+"`", "the table of packages lacks a directory of internal")
	}
}
