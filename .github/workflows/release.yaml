# Runs `make release` for a tag such as v1.0.0. It publishes nothing: the files are kept as artifacts of the run.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  release:
    strategy:
      fail-fast: false
      matrix:
        # Native runners, because the images are compiled and every package is tested against a running cluster.
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          # Not the image's version. Otherwise the image would get wheels that pip chose for the runner's newer glibc.
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: azure/setup-helm@v4
      - name: Build and check the release
        run: make release ARGS="--tag $GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: trizone-${{ github.ref_name }}-${{ matrix.architecture }}
          path: dist/
          if-no-files-found: error
          compression-level: 0
