"""Long tests have a short size, which CI runs, and a full one: ``make test-full``, or P2PLEDGER_FULL_SIZE=1.

A test or case that exists only at full size is marked ``full_size``; a shorter one must check the same behaviour.
"""

import os
from typing import TypeVar

T = TypeVar("T")

FULL_SIZE = os.environ.get("P2PLEDGER_FULL_SIZE", "0") not in ("", "0")


def sized(short: T, *, full: T) -> T:
    """Return the size that this run uses."""
    return full if FULL_SIZE else short
