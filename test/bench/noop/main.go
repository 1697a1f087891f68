// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command noop is a CNI plugin that changes nothing. It reads its configuration and answers ADD with a
// fixed result.
//
// Benchmarks use it to measure Weft's own overhead.
package main

import (
	"io"
	"os"
)

const result = `{"cniVersion":"1.1.0","interfaces":[{"name":"eth0","sandbox":"/run/netns/bench"}],` +
	`"ips":[{"interface":0,"address":"10.1.2.3/24","gateway":"10.1.2.1"}]}`

func main() {
	if _, err := io.ReadAll(os.Stdin); err != nil {
		os.Exit(1)
	}
	if os.Getenv("CNI_COMMAND") != "ADD" {
		return
	}
	if _, err := os.Stdout.WriteString(result); err != nil {
		os.Exit(1)
	}
}
