# Checked with actionlint, but never run on GitHub (docs/internals/releasing.md).
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    needs: test
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 330
    container:
      image: swift:6.3-bookworm
      # The tests, the chroot of Debian 13 and Buildah mount file systems.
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
      # This job has no cache. It tests the very programs that it packages, because the optimiser can miscompile.
      - run: Cluster/run test --release
        env:
          SPINE_CI: 1
      - run: Cluster/run package --output dist
      # There is no image of Swift 6.3 for Debian 13, so this links the tested objects in a chroot.
      - run: Cluster/run package --output dist --debian 13
      - run: /usr/bin/python3 -m pytest --full --simulator=".build/quick/$(uname -m)-unknown-linux-gnu/release/simulate" Tests/Process/Package/debian_test.py
      - run: Cluster/run tarball --dir dist
      - run: Cluster/run image --dir dist
      - run: Cluster/run sbom --dir dist
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: dist
          if-no-files-found: error

  publish:
    needs: build
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: dist
          merge-multiple: true
      - run: Cluster/run checksums --dir dist
      - run: Cluster/run publish --dir dist --tag "$GITHUB_REF_NAME" --image "${IMAGE_REGISTRY:?set this repository variable}/$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
