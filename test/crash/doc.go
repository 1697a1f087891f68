// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package crash kills the real weft-cni at its file, process and socket system calls, and checks that
// the next DEL or GC cleans up.
//
// After each kill, every delegate ADD that started must be followed by a completed DEL. No file,
// record, lock, process, link, address or lease may remain, and a new ADD must work. No lease may be
// released while its interface exists.
//
// The default run takes every seventh kill point of each scenario. WEFT_CI=1 runs them all, and so does
// selecting a scenario with -run. To repeat one kill point, give its number:
//
//	go test ./test/crash -run 'TestCrash/ADD_then_DEL/^137$' -v
//
// Thread scheduling shifts the numbers slightly between runs, so a failure also names the system call.
package crash
