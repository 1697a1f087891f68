# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
version: "2"

run:
  timeout: 10m
  allow-serial-runners: true # a second run waits
  modules-download-mode: readonly

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: none
  enable:
    - contextcheck     # a deadline reaches everything that a call starts
    - cyclop           # a function with many branches hides one
    - depguard         # the import laws: see settings
    - errcheck         # an ignored error is a lie told later
    - errorlint        # errors are compared through their chain
    - exhaustive       # a new enum member must be thought of in every switch
    - forbidigo        # calls that make tests slow or code untestable: see settings
    - funlen           # a function fits on a screen
    - gochecknoglobals # no state outside values that somebody owns
    - gochecknoinits   # nothing runs before main
    - godoclint        # one comment a package, in one place
    - govet            # the compiler's companion
    - importas         # one package, one name
    - ineffassign      # a value nobody reads is a mistake
    - modernize        # Go 1.26 says it shorter
    - nilerr           # an error that was seen is returned
    - revive           # exported names are documented
    - sloglint         # constant messages, injected loggers
    - staticcheck      # plain bugs
    - thelper          # failures point at the caller's line
    - unused           # dead code misleads
    - usetesting       # t.Context, t.TempDir: cleaned up with the test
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
        # Writing a text for a person to a stream that is gone: there is nobody left to tell.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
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
          msg: wait for the event, use testing/synctest, or poll something real within a bound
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
        # Rooms that compute: values in, values out. repo_test.go checks the same laws with their
        # transitive and floor parts; here they show in the editor.
        core:
          list-mode: lax
          files:
            - "**/internal/cni/cnierr/*.go"
            - "**/internal/cni/netconf/*.go"
            - "**/internal/cni/selection/*.go"
            - "**/internal/cni/plan/*.go"
            - "**/internal/cni/netstatus/*.go"
            - "**/internal/cni/results/*.go"
            - "**/internal/dra/pool/*.go"
            - "!$test"
          allow:
            - net/netip
          deny:
            - pkg: os
              desc: the core touches no operating system; take a value instead
            - pkg: net
              desc: the core opens no connection; net/netip has the address types
            - pkg: syscall
              desc: the core touches no operating system
            - pkg: golang.org/x/sys
              desc: the core touches no operating system
            - pkg: log
              desc: the core returns warnings, it does not log
            - pkg: math/rand
              desc: a plan of the same input is the same plan
            - pkg: github.com/vishvananda
              desc: netlink belongs to internal/host/kernel
            - pkg: k8s.io
              desc: the core knows no cluster
            - pkg: github.com/weftnet/weft/internal/host
              desc: the core stands above no host
            - pkg: github.com/weftnet/weft/internal/kube
              desc: the core knows no cluster
        wing-cni:
          list-mode: lax
          files: ["**/internal/cni/**/*.go"]
          deny:
            - pkg: github.com/weftnet/weft/internal/dra
              desc: wings meet in the rooms above them
            - pkg: github.com/weftnet/weft/internal/vm
              desc: wings meet in the rooms above them
        wing-dra:
          list-mode: lax
          files: ["**/internal/dra/**/*.go"]
          deny:
            - pkg: github.com/weftnet/weft/internal/cni
              desc: wings meet in the rooms above them
            - pkg: github.com/weftnet/weft/internal/vm
              desc: wings meet in the rooms above them
        wing-vm:
          list-mode: lax
          files: ["**/internal/vm/**/*.go"]
          deny:
            - pkg: github.com/weftnet/weft/internal/cni
              desc: wings meet in the rooms above them
            - pkg: github.com/weftnet/weft/internal/dra
              desc: wings meet in the rooms above them
        host:
          list-mode: lax
          files: ["**/internal/host/**/*.go"]
          deny:
            - pkg: github.com/weftnet/weft/internal/cni
              desc: every arrow points down
            - pkg: github.com/weftnet/weft/internal/dra
              desc: every arrow points down
            - pkg: github.com/weftnet/weft/internal/vm
              desc: every arrow points down
        # What weft-cni and weft-planner link: one plugin call is one process start, so its size
        # and its start-up are paid for by every pod.
        hands:
          list-mode: lax
          files:
            - "**/cmd/weft-cni/*.go"
            - "**/cmd/weft-planner/*.go"
            - "**/internal/cni/**/*.go"
            - "**/internal/host/**/*.go"
            - "!**/internal/cni/devices/podresources/*.go" # asks the kubelet by gRPC: linked by the agent alone
            - "!**/internal/cni/planner/apiserver/*.go" # speaks to the API server: linked by weft-planner-kube and the agent
            - "!$test"
          deny:
            - pkg: net/http
              desc: costs megabytes and milliseconds in a plugin that runs for every pod
            - pkg: k8s.io
              desc: the hands know no cluster
            - pkg: github.com/containernetworking/cni/libcni
              desc: pulls net/http; internal/cni/plugin/delegate runs plugins
            - pkg: github.com/containernetworking/cni/pkg/invoke
              desc: pulls net/http; internal/cni/plugin/delegate runs plugins
            - pkg: github.com/spf13
              desc: the hands have no command line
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
            - "!$test"
          deny:
            - pkg: github.com/vishvananda
              desc: internal/host/kernel is the only room that knows the kernel's network
  exclusions:
    generated: strict
    rules:
      # What has to be on the disk is synced, and Sync tells; a failing close changes nothing then.
      - linters: [errcheck]
        text: "Close` is not checked"
      # A table test is as long as its table, a script as branched as its cases.
      - path: _test\.go$
        linters: [funlen, cyclop, gochecknoglobals, godoclint, contextcheck]
      # Errors of closing and removing what a test made show in what the test asserts.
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
      - path: (^internal/host/(kernel|outside)/|_test\.go$)
        linters: [forbidigo]
        text: runtime\.LockOSThread
      # A recording delegate that is told to take its time has to.
      - path: ^test/delegate/
        linters: [forbidigo]
        text: time\.Sleep

formatters:
  enable:
    - gci
    - gofumpt
  settings:
    gci:
      sections: [standard, default, prefix(github.com/weftnet/weft)]
