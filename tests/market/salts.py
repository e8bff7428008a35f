"""Salts for the tests' operations. No two are alike, and a test gets the same ones whichever tests ran before it."""

import os
import zlib
from collections import Counter

from tests.recorded_results import shared_frame

_drawn = Counter()


def salt() -> bytes:
    """Return the next salt of the running test, or of the shared code that it has called."""
    if frame := shared_frame():
        owner, name = frame, f"{frame.f_globals['__name__']}.{frame.f_code.co_name}"
    else:
        owner = name = os.environ.get("PYTEST_CURRENT_TEST", "")
    _drawn[owner] += 1
    return zlib.crc32(name.encode()).to_bytes(12) + _drawn[owner].to_bytes(4)
