"""Checks the day of one seed.

The worker processes of ``python -m tests.market.days`` run this. They cannot import a package's ``__main__``.
"""

import time
import traceback
from collections import Counter

from tests.market.days.checks import CHECKS, Result, check
from tests.market.days.draw import draw

BOTH_CORES_EVERY = 50
"""Seeds that are multiples of this also execute each block in Python."""
UPGRADE_EVERY = 4
"""Only seeds that are multiples of this are also played through an upgrade."""
CRASH = "no exception"


def run_seed(rules_version, seed, names=CHECKS):
    """Return the result of a seed's day, and its processor seconds. An exception is a finding."""
    begun = time.process_time()
    if seed % UPGRADE_EVERY and len(names) > 1:
        names = [name for name in names if name != "upgrade"]
    try:
        result = check(draw(seed), rules_version, names, in_both_cores=seed % BOTH_CORES_EVERY == 0)
    except Exception:
        result = Result({CRASH: traceback.format_exc().splitlines()}, Counter())
    return result, time.process_time() - begun
