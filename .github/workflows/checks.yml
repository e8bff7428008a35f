# The checks that need only Python and gcc. Tests that need other programs or public data skip, and the run lists them.
name: checks

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash -el {0} # activates the environment

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [lint, lowest, test, test-share, sanitize]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the slow tests build the earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-file: .ci/toolchain.yml
      # With CI set, a test fails instead of skipping if it lacks a program that .ci/install provides.
      - run: env -u CI make ${{ matrix.target }}
