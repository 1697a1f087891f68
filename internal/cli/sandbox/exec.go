// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// loggingExec runs plugins for libcni, whose own runner discards the log of a call that fails.
type loggingExec struct {
	invoke.RawExec
	version.PluginDecoder
	log io.Writer
}

// ExecPlugin runs a plugin, and prints the relevant part of its log.
func (e *loggingExec) ExecPlugin(ctx context.Context, path string, stdin []byte, env []string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = env
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	fmt.Fprint(e.log, relevantLog(stderr.String(), err != nil))
	if err == nil {
		return stdout, nil
	}
	failure := &types.Error{}
	if json.Unmarshal(stdout, failure) != nil {
		failure.Msg = fmt.Sprintf("%s failed without a CNI error (%v): %s%s", filepath.Base(path), err, stdout, &stderr)
	}
	return nil, failure
}

// logPrefix matches the timestamp and container ID in weft-cni's own lines.
var logPrefix = regexp.MustCompile(`^\S+ weft-cni \w+( \w+=\S*)* `)

// relevantLog keeps the log of each delegate that failed. Others, such as sbr, log every step. It keeps Weft's own
// lines unless the call failed, because the report then has the error.
func relevantLog(stderr string, failed bool) string {
	var kept strings.Builder
	for line := range strings.Lines(stderr) {
		own := logPrefix.MatchString(line) || strings.HasPrefix(line, "weft-")
		if strings.HasPrefix(line, cnierr.FailedPluginLog) || (own && !failed) {
			kept.WriteString(logPrefix.ReplaceAllString(line, ""))
		}
	}
	return kept.String()
}
