// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package yamltext_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/yamltext"
)

func TestAliasesMayRepeat16MiB(t *testing.T) {
	text := "text: &t " + strings.Repeat("x", 64<<10) + "\n"
	for name, c := range map[string]struct {
		more    string
		refused bool
	}{
		"at the limit":    {"copies: [" + strings.Repeat("*t,", 256) + "]", false},
		"past it":         {"copies: [" + strings.Repeat("*t,", 257) + "]", true},
		"through a list":  {"list: &l [" + strings.Repeat("*t,", 20) + "]\ncopies: [" + strings.Repeat("*l,", 20) + "]", true},
		"without aliases": {"", false},
	} {
		var document yaml.Node
		require.NoError(t, yaml.Unmarshal([]byte(text+c.more), &document))

		assert.Equal(t, c.refused, yamltext.CheckAliases(&document) != nil, name)
	}
}
