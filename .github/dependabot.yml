# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: weekly}
    groups:
      actions: {patterns: ['*']}

  # The modules whose code is in the image, and those that import the main module and must follow its versions.
  # The others hold the versions of the programs that the lab tests against.
  - package-ecosystem: gomod
    directories: [/, /build/plugins, /test/cyclonus, /test/install, /test/kubevirt, /test/lab]
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ['*']}
