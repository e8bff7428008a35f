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

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [lint, lowest, test, test-share, sanitize]
        python: ["3.11"]
        include:
          - {target: test, python: "3.13"}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the slow tests build the earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      # With CI set, a test fails instead of skipping if it lacks a program that .ci/install provides.
      - run: env -u CI make ${{ matrix.target }} PYTHON=python
