# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule: # finds vulnerabilities that are published between changes
    - cron: '17 4 * * 1'

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # upgrade tests build earlier releases
          persist-credentials: false
      - run: .github/in-debian .ci/run

  vulnerabilities:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make vulncheck
