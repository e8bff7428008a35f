"""The interface to the processes in which a node runs trials and queries whose work is not all counted.

One call of C can hold Python's lock for hours, so only another process can be stopped in time. Time differs between
nodes, so a block never runs there. ``engine/server/application_workers.py`` has the processes. Without a server, as in
a sandbox or the simulator, there are none, and everything runs in place.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, Protocol


class TrialFailed(Exception):
    """A trial or a query has ended without a result. In a block it would have held up or stopped the node."""

    def __init__(self, name: str, sentence: str) -> None:
        super().__init__(name, sentence)
        self.name, self.sentence = name, sentence

    def __str__(self) -> str:
        return self.sentence


class NoWorker(Exception):
    """No worker could begin a run. This is a fault of the node, and says nothing about the call."""


class VersionName(NamedTuple):
    """A version as the state names it."""

    digest: bytes
    name: str
    is_metered: bool


class Workers(Protocol):
    failed_versions: set[VersionName]
    """The versions of which a run has failed since the node's start."""

    def run_each[T](
        self, version: VersionName, function: Callable[..., T], state: Any, items: Sequence[tuple[Any, ...]]
    ) -> list[T | TrialFailed]:
        """Return ``function(state, *item)`` for the first items, and at least for one. A failure is the last result.

        The function can only ``get`` and ``scan`` the state. It, the items and the results are pickled.
        Raises NoWorker.
        """


WORKERS: Final[dict[bytes, Workers]] = {}
"""The workers of each network that has a node in this process."""


def describe_failure(error: BaseException) -> TrialFailed:
    name = type(error).__name__
    return TrialFailed(name, f"it has raised {name}")
