"""Long tests have a short size, which CI runs, and a full one: ``make test-full``, or P2PLEDGER_FULL_SIZE=1.

The long variant of another test is marked ``full_size``. It runs at full size, and in one of the shares of CI.
"""

import os

FULL_SIZE = os.environ.get("P2PLEDGER_FULL_SIZE", "0") not in ("", "0")


def sized[T](short: T, *, full: T) -> T:
    """Return the size that this run uses."""
    return full if FULL_SIZE else short
