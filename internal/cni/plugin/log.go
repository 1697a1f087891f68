// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// logger writes to stderr and, once configured, to logFile. Each line is a single write, because many
// processes append to the same file.
type logger struct {
	stderr  io.Writer
	file    *os.File
	verbose bool // log debug lines too
	prefix  string
	logged  []string // configuration warnings already logged; the plan repeats them
}

func newLogger(stderr io.Writer, req request) *logger {
	prefix := "weft-cni " + req.command
	if req.sandbox.ContainerID != "" {
		prefix += " container_id=" + cnierr.Bound(req.sandbox.ContainerID, 64) + " if_name=" + cnierr.Bound(req.sandbox.IfName, 16)
	}
	return &logger{stderr: stderr, prefix: prefix}
}

func (l *logger) configure(c netconf.Log) {
	l.verbose = c.Level == "debug" || c.Level == "verbose"
	if c.File != "" {
		rotate(c)
		file, err := openLog(c.File)
		if err != nil {
			l.warn(fmt.Sprintf("logFile: %v", err))
		} else {
			l.file = file
		}
	}
	if !c.ToStderr && l.file != nil {
		l.stderr = io.Discard
	}
}

// openLog opens a log file or device. It rejects a FIFO, which could block the call.
func openLog(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	if info.Mode()&fs.ModeNamedPipe != 0 {
		_ = file.Close()
		return nil, fmt.Errorf("%s is a FIFO", path)
	}
	return file, nil
}

// rotate renames a log file larger than maxSize MiB and keeps maxBackups old files. A process that
// comes second finds a small file and does nothing.
func rotate(c netconf.Log) {
	info, err := os.Stat(c.File)
	if err != nil || c.MaxSize <= 0 || info.Size() < int64(c.MaxSize)<<20 {
		return
	}
	for i := c.MaxBackups; i > 0; i-- {
		from := c.File
		if i > 1 {
			from = fmt.Sprintf("%s.%d", c.File, i-1)
		}
		_ = os.Rename(from, fmt.Sprintf("%s.%d", c.File, i)) // a missing older file is the usual case
	}
}

func (l *logger) close() {
	if l.file != nil {
		_ = l.file.Close()
	}
}

func (l *logger) warnings(ws []cnierr.Warning) {
	for _, w := range ws {
		text := w.Object
		if w.Field != "" {
			text += ": " + w.Field
		}
		text += ": " + w.Text
		if slices.Contains(l.logged, text) {
			continue
		}
		l.logged = append(l.logged, text)
		l.warn(text)
	}
}

func (l *logger) error(text string) { l.write("error", text) }
func (l *logger) warn(text string)  { l.write("warning", text) }

func (l *logger) debug(text string) {
	if l.verbose {
		l.write("debug", text)
	}
}

func (l *logger) write(word, text string) {
	line := fmt.Sprintf("%s %s %s: %s\n", time.Now().UTC().Format(time.RFC3339Nano), l.prefix, word, cnierr.Bound(text, maxErrorText))
	_, _ = io.WriteString(l.stderr, line)
	if l.file != nil {
		_, _ = io.WriteString(l.file, line)
	}
}
