"""The response of the view of parked tasks."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ParkedLine:
    """A scheduled task that was parked (suspended) after a fault. ``task`` is the argument of *retry_task* and
    *cancel_task*, and ``reference`` identifies the task's object.

    The block of ``parked_height`` had the fault. ``parties`` omits accounts that the reader may not read.
    """

    task: bytes
    kind: str
    reference: bytes
    due_ms: int
    parked_height: int
    parked_ms: int
    parties: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ParkedTasks:
    """A page of parked tasks, the earliest first. ``next`` is the cursor of the next page, or empty."""

    lines: tuple[ParkedLine, ...]
    next: bytes
