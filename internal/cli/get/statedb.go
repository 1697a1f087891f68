// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/output"
)

// StateDB writes the network driver's tables as a JSON object that maps names to rows.
func StateDB(ctx context.Context, agent *debug.Client, w io.Writer) error {
	answer, err := agent.StateDB(ctx)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := json.Indent(&b, answer.Tables, "", "  "); err != nil {
		return fmt.Errorf("read the agent's tables: %w", err)
	}
	b.WriteByte('\n')
	if _, err := b.WriteTo(output.JSON(w)); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}
