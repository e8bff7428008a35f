# Ignores constraints.txt and tries the newest versions that pyproject.toml allows, as `pip install` does for a user.
name: newest

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [lint, test, test-slow, docs, test-dist]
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
      - run: env -u CI make ${{ matrix.target }} PYTHON=python LOCKED=0
      - if: always()
        run: .venv/bin/python -m pip freeze --all
