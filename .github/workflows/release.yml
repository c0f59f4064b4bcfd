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

  publish:
    needs: test
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: swift:6.3-bookworm
      # Buildah mounts file systems.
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
      - run: Cluster/run tarball --dir dist
      - run: Cluster/run image --dir dist
      - run: Cluster/run sbom --dir dist
      - run: Cluster/run checksums --dir dist
      - run: Cluster/run publish --dir dist --tag "$GITHUB_REF_NAME" --image "${IMAGE_REGISTRY:?set this repository variable}/$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
