# Checked with actionlint, but never run on GitHub (docs/internals/releasing.md).
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: swift:6.3-bookworm
      # The tests create network namespaces and mount FUSE.
      options: --privileged --init
    env:
      # The checkout belongs to the runner's user, and the container runs as root.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # SwiftPM recompiles a file whose time has changed, and a checkout gives every file the present time.
      - name: Give each source file the time of its last commit
        run: |
          apt-get update -q
          apt-get install -qy --no-install-recommends git-restore-mtime zstd
          git restore-mtime
          echo "TOOLCHAIN=$(swiftc --version 2>&1 | sha256sum | cut -c 1-16)" >>"$GITHUB_ENV"
      - uses: actions/cache@v4
        with:
          path: |
            .build/quick
            .build/compilers
          key: quick-${{ env.TOOLCHAIN }}-${{ hashFiles('Package.swift', 'Cluster/build.sh', 'Cluster/compilers/*') }}-${{ github.sha }}
          restore-keys: quick-${{ env.TOOLCHAIN }}-${{ hashFiles('Package.swift', 'Cluster/build.sh', 'Cluster/compilers/*') }}-
      - run: .ci/run
