#!/usr/bin/env bash
# Builds the core for aarch64 with a cross compiler, and tests it in an interpreter of that architecture under qemu:
# make aarch64. The interpreter comes from Debian's packages, what it imports from the package index; both are unpacked
# below build/aarch64 and stay there for the next time. Nothing is installed.
set -eu
cd "$(dirname "$0")/../.."
place=$PWD/build/aarch64 host=$PWD/.venv/bin/python seconds=${1:-30} constraints=${2:-$PWD/constraints.txt}

fail() {
  echo "make: $*" >&2
  exit 1
}
for tool in apt-get dpkg-deb; do
  command -v $tool >/dev/null || fail "no $tool; aarch64 is tested on Debian 12 or newer"
done
if ! command -v qemu-aarch64 >/dev/null || ! echo '#include <stdio.h>' | aarch64-linux-gnu-gcc -E - >/dev/null 2>&1; then
  fail "no compiler for aarch64, or no qemu: apt-get install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user"
fi
mkdir -p "$place"
cd "$place"

# Each step makes its folder under another name, so that one that was interrupted is done again.
if [ ! -e root ]; then
  echo "make: fetching Debian's Python for aarch64"
  rm -rf apt root.new
  mkdir -p apt/state/lists/partial apt/cache/archives/partial root.new
  : >apt/state/status # of a system on which nothing is installed
  # The sources and keys are the machine's own; what apt does after an update is not for these lists.
  cat >apt/conf <<END
#clear APT::Architectures;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear Acquire::IndexTargets::deb::DEP-11;
APT::Architecture "arm64";
APT::Architectures { "arm64"; };
APT::Sandbox::User "$(id -un)";
Acquire::Languages "none";
Acquire::http::Timeout "20";
Acquire::https::Timeout "20";
Dir::State "$place/apt/state";
Dir::State::status "$place/apt/state/status";
Dir::Cache "$place/apt/cache";
END
  if ! { apt-get -qq -c apt/conf update && apt-get -qq -c apt/conf install -y --no-install-recommends --download-only \
    python3-minimal libpython3-stdlib libpython3-dev; } >apt/log 2>&1; then
    tail -n 5 apt/log >&2
    fail "apt cannot fetch Debian's packages for arm64; is there a network?"
  fi
  for package in apt/cache/archives/*.deb; do dpkg-deb -x "$package" root.new; done
  [ -e root.new/lib ] || ln -s usr/lib root.new/lib # where no package has /lib any more
  rm -rf apt
  mv root.new root
fi
interpreter=$(echo "$place"/root/usr/bin/python3.*[0-9]) # python3 is a link, and links may lead out of the folder
version=${interpreter##*/python}

# As setup.py builds it on such a machine: Python reads how to compile from that machine's description. The rest is fetched
# meanwhile.
echo "make: building the core for aarch64"
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT # what runs in the background does not hear Ctrl-C
rm -rf tree settings
mkdir tree settings
cp "root/usr/lib/python$version/_sysconfigdata__aarch64-linux-gnu.py" settings/
cd ../..
bash tests/core/copy_sources.sh "$place/tree"
cd "$place/tree"
env PYTHONPATH="$place/settings" _PYTHON_SYSCONFIGDATA_NAME=_sysconfigdata__aarch64-linux-gnu \
  _PYTHON_HOST_PLATFORM=linux-aarch64 CC=aarch64-linux-gnu-gcc P2PLEDGER_REQUIRE_CORE=1 \
  CFLAGS="-g0 -I$place/root/usr/include/python$version -I$place/root/usr/include" "$host" setup.py -q build_ext --inplace &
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
  # Far faster here than under qemu. Another version of Python than that one compiles for nothing, and does no harm.
  "$host" -m compileall -q -j 0 -x '/_?tests?/' "root/usr/lib/python$version" wheels >/dev/null || true
  mv requirements.new requirements.txt
fi

cd tree
wait $building
"$host" -m compileall -q -j 0 p2pledger tests/core

# The level is asked for by name, so that a core that does not find the instructions is a failure.
export PYTHONPATH=$place/wheels P2PLEDGER_CORE=compiled P2PLEDGER_LEVEL=sha2 P2PLEDGER_REQUIRE_CORE=1
export P2PLEDGER_DATA=${P2PLEDGER_DATA:-$place/../../../shared/data}
emulated=(qemu-aarch64 -L "$place/root" "$interpreter" -s)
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
