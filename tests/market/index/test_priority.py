"""The index runs at low priority unless it is late."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pledger.market.index.priority import Priority


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux gives each thread its own priority")
def test_a_late_index_has_normal_priority_until_the_load_is_light():
    times_s = []

    def rounds():
        priority = Priority(lambda: sum(times_s))
        for pause_s, work_s in (0, 0.2), (0, 0.6), (0, 0.2), (9, 0.2), (9, 0.01), (9, 0.01):
            times_s.append(pause_s)
            yield priority.run(lambda work_s=work_s: times_s.append(work_s) or os.nice(0))

    normal = os.nice(0)
    low = min(19, normal + 10)
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(list, rounds()).result() == [low, low, normal, normal, normal, low]
