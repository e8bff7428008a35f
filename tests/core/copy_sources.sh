#!/usr/bin/env bash
# Copies the package and its tests into the folder $1, for another build of the core. It leaves out what was built here,
# so it is safe while tests run and write their bytecode.
set -euo pipefail
find setup.py pyproject.toml README.md LICENSE p2pledger scripts tests benchmarks/bench_business.py -name __pycache__ -prune -o \
  -type f ! -name '_core.*.so' ! -name _core.c -print0 | tar -c -f - --null -T - | tar -x -f - -C "$1"
