# The core, the demo, a local cluster and the libraries on Apple silicon and Intel. Many other tests need Linux.
name: macos

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: macos-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    env:
      PYTHON: python
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: make demo DEMO_ARGS=--kill
      - run: make test PYTEST_ARGS=tests/core
      - run: make test-all PYTEST_ARGS=tests/test_examples.py
