"""Checks the day of one seed.

The worker processes of ``python -m tests.market.days`` run this. They cannot import a package's ``__main__``.
"""

import time

from tests.market.days.checks import check
from tests.market.days.draw import draw

BOTH_CORES_EVERY = 50
"""Seeds that are multiples of this also execute each block in Python."""


def run_seed(rules_version, seed):
    """Return the result of a seed's day, and its processor seconds."""
    begun = time.process_time()
    result = check(draw(seed), rules_version, in_both_cores=seed % BOTH_CORES_EVERY == 0)
    return result, time.process_time() - begun
