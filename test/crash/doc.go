// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package crash kills the real weft-cni at its file, process and socket system calls, and checks that
// the next DEL or GC cleans up.
//
// After each kill, every delegate ADD that started must be followed by a completed DEL. No file,
// record, lock, process, link or address may remain, and a new ADD must work. The tests observe only
// processes, files and links.
//
// To repeat one kill point, give its number:
//
//	go test ./test/crash -run 'TestCrash/ADD_then_DEL/^137$' -v
//
// Thread scheduling shifts the numbers slightly between runs, so a failure also names the system call.
package crash
