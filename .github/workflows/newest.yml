# Ignores constraints.txt and tries the newest versions that pyproject.toml allows, as `pip install` does for a user.
name: newest

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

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
        target: [lint, test, test-slow, docs, test-dist]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the slow tests build the earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-file: .ci/toolchain.yml
      # With CI set, a test fails instead of skipping if it lacks a program that .ci/install provides.
      - run: env -u CI make ${{ matrix.target }} LOCKED=0
      - if: always()
        run: .venv/bin/python -m pip freeze --all
