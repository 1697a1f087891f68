// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"strings"
	"testing"
)

const statFields = " 7 77 42 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 123456 1 1\n"

func TestStatNameMayLookLikeFields(t *testing.T) {
	for line, want := range map[string]Stat{
		"42 (sleep) S" + statFields:     {"sleep", true, 7, 77, 123456},
		"42 (a) R 1 (b) Z" + statFields: {"a) R 1 (b", false, 7, 77, 123456},
	} {
		if got, err := parseStat(line); err != nil || got != want {
			t.Errorf("parseStat(%q) = %+v, %v; want %+v", line, got, err, want)
		}
	}
}

func TestZombieIsAliveWhileOtherThreadsRun(t *testing.T) {
	withThreads := func(count string) string {
		return "42 (a) Z" + strings.Replace(statFields, " 20 0 1 ", " 20 0 "+count+" ", 1)
	}

	for count, want := range map[string]bool{"1": false, "2": true} {
		if got, err := parseStat(withThreads(count)); err != nil || got.Alive != want {
			t.Errorf("%s threads: alive = %v, %v; want %v", count, got.Alive, err, want)
		}
	}
	if got, err := parseStat(withThreads("x")); err == nil {
		t.Errorf("a malformed count of threads gives %+v, want an error", got)
	}
}

func TestMalformedStatIsAnError(t *testing.T) {
	line := "42 (a) S" + statFields
	for _, bad := range []string{"", ")(", ") S" + statFields, "42 (a) S 1", strings.Replace(line, " 77 ", " x ", 1), strings.Replace(line, "123456", "-1", 1)} {
		if got, err := parseStat(bad); err == nil {
			t.Errorf("parseStat(%q) = %+v, want an error", bad, got)
		}
	}
}
