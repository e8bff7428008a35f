# Builds and checks the sdist and a wheel for each processor. A maintainer publishes the artifacts.
name: wheels

on:
  push:
    tags: ["v*"]
  pull_request:
    paths: [pyproject.toml, constraints.txt, setup.py, MANIFEST.in, Makefile, tests/installed.py, .github/workflows/wheels.yml]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash -el {0} # activates the environment

jobs:
  wheel:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # pip clones this repository
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-file: .ci/toolchain.yml
      - run: make test-dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ runner.arch }}
          path: dist/
          if-no-files-found: error
