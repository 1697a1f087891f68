// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const sample = "# Title\n\n## Both\n\n```sh\n# a comment\n    deep\n```\n\nText\n\n    $ a \\\n      b &&\n    c\n\n    d\n\n" +
	"### Below\n\nText\n\n## Twice\n\nText\n\n## Twice\n\n## Last\n\n    e\n"

func TestSectionsHaveBothKindsOfBlock(t *testing.T) {
	both := []Block{{"sh", "# a comment\n    deep\n"}, {"", "$ a \\\n  b &&\nc\n\nd\n"}}
	for _, c := range []struct {
		from, to string
		want     []Block
		err      string
	}{
		{from: "Both", want: both},
		{from: "Title", to: "Last", want: both},
		{from: "Below"},
		{from: "Last", want: []Block{{"", "e\n"}}},
		{from: "Title", err: "is empty"},
		{from: "Twice", err: "twice"},
		{from: "a comment", err: "no heading"},
		{from: "Last", to: "Both", err: "no heading"},
	} {
		got, err := Parse("page", sample).between(c.from, c.to)
		if (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) || !slices.Equal(got.Blocks, c.want) {
			t.Errorf("from %q to %q: got %q, %v, want %q, %q", c.from, c.to, got.Blocks, err, c.want, c.err)
		}
	}
}

func TestCommandsSpanLines(t *testing.T) {
	got := Parse("page", sample).Blocks[1].Commands()
	if want := []string{"a \\\n  b &&\nc", "d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := Args("helm a \\\n  b # c"), []string{"a", "b"}; !slices.Equal(got, want) {
		t.Errorf("got the arguments %q, want %q", got, want)
	}
}
