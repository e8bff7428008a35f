#!/usr/bin/env bash
# Builds the core for aarch64 with a cross compiler, and tests it in an interpreter of that architecture under qemu:
# make aarch64. The compiler and the interpreter come from conda-forge, and the libraries from the package index. All
# are unpacked below build/aarch64 and stay there for the next time.
set -eu
cd "$(dirname "$0")/../.."
place=$PWD/build/aarch64 host=$PWD/.venv/bin/python seconds=${1:-30} constraints=${2:-$PWD/constraints.txt}

fail() {
  echo "make: $*" >&2
  exit 1
}
command -v micromamba >/dev/null || fail "no micromamba, which fetches the compiler and the interpreter for aarch64"
command -v qemu-aarch64 >/dev/null || fail "no qemu-aarch64; install it (Debian, Ubuntu: apt-get install qemu-user)"
version=$("$host" -c 'import sysconfig; print(sysconfig.get_python_version())')
compiler=$place/compiler python=$place/python$version
mkdir -p "$place"
cd "$place"

# fetch FOLDER ARGUMENT...: the mark is written last, so that an interrupted step is repeated.
fetch() {
  [ ! -e "$1/.fetched" ] || return 0
  echo "make: fetching ${1##*/} for aarch64"
  rm -rf "$1"
  micromamba create -q -y -c conda-forge -p "$@" >/dev/null || fail "micromamba cannot fetch it; is there a network?"
  touch "$1/.fetched"
}
# The compiler's sysroot also has the C library with which qemu runs the interpreter and the wheels.
fetch "$compiler" 'gcc_impl_linux-aarch64>=15' 'sysroot_linux-aarch64>=2.34'
fetch "$python" --platform linux-aarch64 "python=$version"

# As setup.py builds it on such a machine: Python reads how to compile from that machine's description. The rest is fetched
# meanwhile.
echo "make: building the core for aarch64"
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT # what runs in the background does not hear Ctrl-C
rm -rf tree settings
mkdir tree settings
cp "$python/lib/python$version/_sysconfigdata__linux_aarch64-linux-gnu.py" settings/
cd ../..
bash tests/core/copy_sources.sh "$place/tree"
cd "$place/tree"
env PYTHONPATH="$place/settings" _PYTHON_SYSCONFIGDATA_NAME=_sysconfigdata__linux_aarch64-linux-gnu \
  _PYTHON_HOST_PLATFORM=linux-aarch64 CC="$compiler/bin/aarch64-conda-linux-gnu-gcc" P2PLEDGER_REQUIRE_CORE=1 \
  CFLAGS="-g0 -I$python/include/python$version" "$host" setup.py -q build_ext --inplace &
building=$!

cd "$place"
"$host" - ../../pyproject.toml >requirements.new <<'END'
import sys, tomllib
project = tomllib.load(open(sys.argv[1], "rb"))["project"]
tools = [one for one in project["optional-dependencies"]["test"] if one.startswith(("pytest", "hypothesis"))]
print(*project["dependencies"], *tools, sep="\n")
END
echo "# $(cksum <"$constraints")" >>requirements.new # other versions need another download
if ! cmp -s requirements.new requirements.txt; then
  echo "make: fetching what p2pledger and its tests import"
  rm -rf requirements.txt wheels
  "$host" -m pip install --quiet --disable-pip-version-check --no-compile --target wheels --requirement requirements.new \
    --constraint "$constraints" --only-binary=:all: --implementation cp --python-version "$version" \
    --platform manylinux2014_aarch64 \
    --platform manylinux_2_17_aarch64 --platform manylinux_2_28_aarch64 --platform manylinux_2_34_aarch64 ||
    fail "pip cannot fetch the wheels for aarch64; is there a network?"
  # Far faster here than under qemu.
  "$host" -m compileall -q -j 0 -x '/_?tests?/' "$python/lib/python$version" wheels >/dev/null || true
  mv requirements.new requirements.txt
fi

cd tree
wait $building
"$host" -m compileall -q -j 0 p2pledger tests/core

# The level is asked for by name, so that a core that does not find the instructions is a failure.
export PYTHONPATH=$place/wheels P2PLEDGER_CORE=compiled P2PLEDGER_LEVEL=sha2 P2PLEDGER_REQUIRE_CORE=1
export P2PLEDGER_DATA=${P2PLEDGER_DATA:-$place/../../../shared/data}
emulated=(qemu-aarch64 -L "$compiler/aarch64-conda-linux-gnu/sysroot" "$python/bin/python$version" -s)
echo "make: testing it under qemu"
"${emulated[@]}" -m tests.core.fuzz --seconds "$seconds" >../fuzz.log 2>&1 &
# Known answers at both levels; other tests take long here, or start an interpreter, which qemu cannot.
known=(
  tests/core/test_hashing.py::test_{published_vectors,edges,any_number_of_messages_of_any_sizes}
  tests/core/test_merkle.py::test_{roots_of_the_certificate_transparency_test_set,inclusion_vectors_good_and_bad}
  tests/core/test_ed25519.py::test_{published_vectors_at_every_level,all_pairs_of_small_order}
  tests/core/test_ed25519.py::test_{torsion_that_only_the_cofactored_equation_forgives,every_case_alone_and_eight_times}
  tests/core/test_ed25519.py::test_field_operations_at_the_extremes
  tests/core/test_{ristretto,proof_vectors}.py
  tests/core/test_keccak.py tests/core/evm/test_agreement.py
)
"${emulated[@]}" -m pytest -q -p no:xdist -p no:cacheprovider -o faulthandler_timeout=0 -k 'not reference' "${known[@]}"
fuzzed=0
wait $! || fuzzed=$?
cat ../fuzz.log
exit $fuzzed
