// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package config loads and validates the agent's YAML configuration and the flags that override it.
//
// All errors are reported at once, each with its key and its line or flag. Unknown keys are errors.
// One table, in keys.go, drives decoding, validation, docs/reference/configuration.md and the
// chart's schema for agent.config.
package config
