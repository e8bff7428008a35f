import subprocess
import sys

import pytest

PROGRAM = """
from p2pledger.engine.system import collapse_heap

def huge_bytes():
    return next(int(line.split()[1]) for line in open("/proc/self/smaps_rollup") if "AnonHugePages" in line) * 1024

numbers = [str(number) for number in range(300_000)]
print(collapse_heap(), huge_bytes(), sum(map(int, numbers)))
"""


@pytest.mark.slow
def test_the_heap_moves_to_huge_pages_and_keeps_its_contents():
    output = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True).stdout
    collapsed, huge, total = map(int, output.split())
    assert total == sum(range(300_000))
    if not collapsed:
        pytest.skip("this kernel gives no huge pages")
    assert huge > 0
