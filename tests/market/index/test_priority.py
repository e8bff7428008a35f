"""The index runs at low priority unless it is late."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROUNDS = """
import os
from p2pledger.market.index.priority import Priority

def index_blocks():
    times_s.append(work_s)
    print([os.nice(0), int(os.getsid(0) == os.getpid())])

times_s = []
priority = Priority(lambda: sum(times_s))
for pause_s, work_s in (0, 0.2), (0, 0.6), (0, 0.2), (9, 0.2), (9, 0.01), (9, 0.01):
    times_s.append(pause_s)
    priority.run(index_blocks)
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux gives each thread its own priority")
def test_a_late_index_has_normal_priority_until_the_load_is_light():
    lines = subprocess.check_output([sys.executable, "-c", ROUNDS]).splitlines()
    niceness, has_own_session = zip(*map(json.loads, lines), strict=True)
    normal = os.nice(0)
    low = min(19, normal + 10)
    assert niceness == (low, low, normal, normal, normal, low)
    assert has_own_session == (False,) * 2 + (Path("/proc/self/autogroup").exists(),) * 4
