"""Pauses Python's garbage collector."""

from __future__ import annotations

import gc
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
    with pause_collector():
        yield
        if not gc.get_freeze_count():  # These two calls move all objects to the oldest generation without a scan.
            gc.freeze()
            gc.unfreeze()
