// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command say prints its version.
package main

import (
	"fmt"

	"github.com/weftnet/weft/internal/version"
)

func main() { fmt.Println(version.String()) }
