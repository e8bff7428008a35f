"""Makes each allocation of the compiled core fail in turn."""

from collections.abc import Callable
from contextlib import suppress
from types import ModuleType
from typing import Any


def until_it_succeeds(core: ModuleType, work: Callable[[], Any]) -> int:
    """Repeats the work with ever more allocations allowed; returns how many it takes."""
    for allowed in range(2000):
        core._fail_allocations_after(allowed)
        try:
            work()
        except MemoryError:
            continue
        finally:
            core._fail_allocations_after(-1)
        return allowed
    raise AssertionError("never enough")


def fail_each_allocation(core: ModuleType, work: Callable[[], Any], count: int) -> None:
    """Repeats the work with one failed allocation each time. It raises MemoryError, or passes its own checks."""
    for allowed in range(count):
        core._fail_one_allocation_after(allowed)
        try:
            with suppress(MemoryError):
                work()
        finally:
            core._fail_allocations_after(-1)
