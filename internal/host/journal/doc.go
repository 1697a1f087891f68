// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package journal is a write-ahead log with one file per key. A file holds checksummed JSON lines, and
// its flock is the key's lock. Intent bodies and phase results are opaque JSON.
//
// The intent must be durable before any side effect: use Begin, or Announce followed by Sync. An
// intent that fits in one page is written directly into the empty placeholder, because the kernel
// writes a page atomically. A larger one uses a temporary file and a rename. Phases are appended
// without fsync. They survive a kill but perhaps not a power loss, so every step of a record from an
// earlier boot counts as attempted.
//
// Invariants:
//   - Only the holder of a file's flock replaces or removes its path. A lock acquired on a file that
//     has since lost the path is released and retried.
//   - The lock is on a read-only descriptor that delegates inherit. If Weft is killed, it lasts until
//     they exit. The write descriptor is close-on-exec.
//   - A non-regular file at a record's path is quarantined under the directory's lock.
//   - <key>.jsonl.tmp exists only while <key>.jsonl does.
//   - Only the last line can be torn, and a torn line counts as not written.
//   - The line framing and the fields version, kind, key and podUID never change.
//
// Recovery after a kill:
//   - An empty placeholder is reused by the next Acquire and removed by Close.
//   - A temporary file is removed by the next lock holder.
//   - A torn last line is truncated by the next append.
//   - An interrupted quarantine leaves two links, and the next holder repeats it.
package journal
