# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
version: "2"

run:
  timeout: 30m
  allow-serial-runners: true # a second run waits
  modules-download-mode: readonly
  build-tags: [grpcnotrace, bench]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: none
  enable:
    - contextcheck
    - cyclop
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - funlen
    - gochecknoinits
    - godoclint
    - govet
    - importas
    - ineffassign
    - modernize
    - nilerr
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - thelper
    - unused
    - usetesting
  settings:
    cyclop:
      max-complexity: 15
    funlen:
      lines: 80 # 60 is the aim, 80 the limit
      statements: -1
      ignore-comments: true
    exhaustive:
      default-signifies-exhaustive: true
    errcheck:
      exclude-functions:
        # A failed write to the terminal cannot be reported.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    nolintlint:
      require-specific: true
    revive:
      rules:
        - name: exported
          arguments: ["checkPrivateReceivers", "disableStutteringCheck"]
        - name: package-comments
        - name: error-naming
        - name: error-strings
        - name: receiver-naming
        - name: indent-error-flow
        - name: context-as-argument
        - name: unexported-return
    godoclint:
      default: none
      enable: [pkg-doc, single-pkg-doc, deprecated] # start-with-name: revive does it, and knows groups
    sloglint:
      no-global: all
      static-msg: true
      msg-style: lowercased
      key-naming-case: snake
    thelper:
      tb: {name: false} # t reads as well
    importas:
      no-unaliased: true
      alias:
        - pkg: github.com/containernetworking/cni/pkg/types/100
          alias: types100
        - pkg: github.com/containernetworking/cni/pkg/types/040
          alias: types040
        - pkg: github.com/containernetworking/cni/pkg/types/020
          alias: types020
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for the event, or select on a timer and the context
        - pattern: ^os\.(Getenv|LookupEnv|Environ|ExpandEnv)$
          msg: the environment is read once, in main, and handed down
        - pattern: ^os\.Exit$
          msg: only main ends the process
        - pattern: ^runtime\.LockOSThread$
          msg: threads are locked in internal/host/kernel and internal/host/nsexec alone
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to the io.Writer that you were given
        - pattern: ^log\.(Print|Fatal|Panic|Default|Set)
          msg: log through the *slog.Logger that you were given
    depguard:
      rules:
        statedb:
          list-mode: lax
          files:
            - "**/*.go"
            - "!**/internal/dra/state/*.go"
          deny:
            - pkg: github.com/cilium/statedb
              desc: internal/dra/state owns the tables
        netlink:
          list-mode: lax
          files:
            - "**/*.go"
            - "!**/internal/host/kernel/*.go"
            - "!**/internal/host/nftables/*.go"
            - "!$test"
          deny:
            - pkg: github.com/vishvananda
              desc: internal/host/kernel and internal/host/nftables own all netlink calls
  exclusions:
    generated: strict
    rules:
      # Durable writes check Sync, so an error from Close adds nothing.
      - linters: [errcheck]
        text: "Close` is not checked"
      # Table tests are long by nature.
      - path: _test\.go$
        linters: [funlen, cyclop, godoclint, contextcheck]
      # Tests need not check their cleanup.
      - path: (_test\.go$|^test/)
        linters: [errcheck]
      # Tests and their helpers see the environment; main reads it and ends the process.
      - path: (_test\.go$|^cmd/|^build/|^test/|^internal/host/kernel/kerneltest/)
        linters: [forbidigo]
        text: os\.(Getenv|LookupEnv|Environ|ExpandEnv|Exit)
      # A test's helper process talks to its test on stdout.
      - path: (_test\.go$|^cmd/|^build/|^test/)
        linters: [forbidigo]
        text: fmt\.Print
      - path: (^internal/host/(kernel|nsexec)/|_test\.go$)
        linters: [forbidigo]
        text: runtime\.LockOSThread
      # Tests and their helpers advance synctest's clock, poll, and simulate slow programs.
      - path: (_test\.go$|^test/|^internal/(eventually|vm/libvirttest)/)
        linters: [forbidigo]
        text: time\.Sleep

formatters:
  enable:
    - gci
    - gofumpt
  settings:
    gci:
      sections: [standard, default, prefix(github.com/weftnet/weft)]
