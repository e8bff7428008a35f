"""The memory of freed rows serves rows of other sizes, and the rows that stay between them are unharmed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from p2pledger import _core

def resident_mib():
    return int(Path("/proc/self/status").read_text().split("RssAnon:")[1].split()[0]) // 1024

def row(number, size):
    return number.to_bytes(4), number.to_bytes(4) * (size // 4)

def fill(size):
    full, kept, count = _core.empty_state({0: 4}).branch(), _core.empty_state({0: 4}).branch(), (40 << 20) // size
    for number in range(count):
        (full if number % 5_000 else kept).put(0, *row(number, size))
    version = full.commit()
    assert all(version.get(0, key) == value for key, value in (row(at, size) for at in range(1, count, 10)))
    return kept.commit(), [row(number, size) for number in range(0, count, 5_000)]

before, sizes = resident_mib(), (900, 800, 700, 600, 500, 400)
results = list(map(fill, sizes))
print(resident_mib() - before)
with ThreadPoolExecutor(2) as threads:
    results += threads.map(fill, sizes)
assert all(version.scan(0) == rows for version, rows in results)
"""


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="it reads the memory of a process from /proc")
def test_six_states_of_40_mib_in_turn_need_the_memory_of_three(compiled):
    grown_mib = int(subprocess.check_output([sys.executable, "-c", PROGRAM]))
    assert grown_mib < 130 or "san.so" in os.environ.get("LD_PRELOAD", "")  # A sanitizer needs memory of its own.
