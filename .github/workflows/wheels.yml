# Builds and checks the sdist and a wheel for each Python and processor. A maintainer publishes the artifacts.
name: wheels

on:
  push:
    tags: ["v*"]
  pull_request:
    paths: [pyproject.toml, constraints.txt, setup.py, MANIFEST.in, Makefile, tests/installed.py, .github/workflows/wheels.yml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheel:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # pip clones this repository
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: make test-dist PYTHON=python
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.python }}-${{ runner.arch }}
          path: dist/
          if-no-files-found: error
