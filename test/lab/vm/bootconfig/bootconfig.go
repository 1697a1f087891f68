// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package bootconfig defines the protocol between the host and the VM's init: a config file in the
// initramfs, and status lines in the console output.
package bootconfig

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// Path is the location of the config in the VM.
const Path = "/boot.json"

// Port is the name of the virtio serial port that carries box requests.
const Port = "weft.owner"

// Server is the program that serves box requests under systemd. It is a copy of init.
const Server = "/run/lab-server"

// Config tells init how to set up the VM and what to run.
type Config struct {
	Modules  []string   `json:"modules"` // files, in load order
	VFs      int        `json:"vfs"`     // per NIC
	Share    bool       `json:"share"`   // mount the caller's directory at /share
	Disk     bool       `json:"disk"`    // mount the caller's disk at /disk
	Serve    bool       `json:"serve"`   // use the disk as root and serve box requests on Port
	Systemd  bool       `json:"systemd"` // with Serve: hand over to the disk's systemd, which must start Server
	Env      []string   `json:"env"`
	Commands [][]string `json:"commands"`
}

// Read parses a config file.
func Read(path string) (Config, error) {
	var o Config
	data, err := os.ReadFile(path)
	if err != nil {
		return o, err
	}
	return o, json.Unmarshal(data, &o)
}

// mark is a rare control character. It distinguishes real status lines from tests that log similar
// text.
const mark, format = "\x1e", "vm: command %d ended with status %d"

// BootedLine is what init prints before it runs the first command.
const BootedLine = mark + "vm: booted"

// StatusLine formats the exit status of a command.
func StatusLine(command, status int) string { return mark + fmt.Sprintf(format, command, status) }

// CutStatus splits a line that ends in a StatusLine into the preceding output and the status.
func CutStatus(line string) (before string, status int, ok bool) {
	before, text, found := strings.Cut(line, mark)
	var command int
	n, err := fmt.Sscanf(text, format, &command, &status)
	if !found || err != nil || n != 2 {
		return line, 0, false
	}
	return before, status, true
}
