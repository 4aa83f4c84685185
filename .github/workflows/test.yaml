# Runs CI on Linux and the fast tests on macOS, for every push to main and every pull request.
name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# A newer commit of a pull request replaces the run of the older one. Every push to main is tested.
concurrency:
  group: test-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests run released commits, and the rotating tests compare with an earlier one.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          # The server runs on 3.14, and the pytest plugin is also tested on the other two.
          python-version: |
            3.10
            3.15
            3.14
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      # It needs root to install Debian packages and to run the tests in a network namespace.
      - name: Run CI
        env:
          TRIZONE_CI_BASE: ${{ github.event.pull_request.base.sha }}
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env=CI,TRIZONE_CI_BASE env "PATH=$PATH" .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Start a cluster and run the fast tests
        run: |
          make up ARGS="--detach --no-compile"
          make status
          make down
          make test
