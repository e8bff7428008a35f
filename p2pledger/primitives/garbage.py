"""Pauses Python's garbage collector."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def pause_collector() -> Iterator[None]:
    """Pause garbage collection, for work that makes many objects and no cycles, and for measurements."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextmanager
def bulk_import() -> Iterator[None]:
    """Import many modules without collections. Their objects all stay, so each scan of them would be wasted."""
    modules_before = len(sys.modules)
    with pause_collector():
        yield
        # Counting visits every frozen object, which is too slow for a call that has imported nothing.
        if len(sys.modules) > modules_before and not gc.get_freeze_count():
            gc.freeze()  # These two calls move all objects to the oldest generation without a scan.
            gc.unfreeze()
