"""Asks every view of the ledger about a state, and measures its time and the rows that it reads."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from p2pledger.engine.ledger.books import Readable
from p2pledger.lab.bench.year.timing import Timed, best_ms
from p2pledger.market.overview.views import ARGUMENTS, view
from p2pledger.market.reading.access import NoView
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import Value


@dataclass(frozen=True, slots=True)
class ViewInputs:
    """The inputs with which to call the views: the reader's key, and the argument ``values`` by name.

    A missing argument gets the least value of its type. A name of the form ``view.argument`` applies to that view
    alone. ``others`` maps a view's name to a separate ``ViewInputs`` to use for that view.
    """

    reader: bytes
    values: Mapping[str, Value]
    others: Mapping[str, ViewInputs] = field(default_factory=dict)

    def arguments(self, name: str) -> tuple[Value, ...]:
        given = self.values
        return tuple(given.get(f"{name}.{x.name}", given.get(x.name, _least(x.shape))) for x in ARGUMENTS[name])


def _least(shape: tuple[Any, ...]) -> Value:
    kind, low = shape[0], shape[1] if shape[1:] else 0
    values: dict[str, Value] = {"number": low, "switch": False, "text": "-" * low, "bytes": bytes(low), "list": ()}
    return values.get(kind, b"")


class _Counted:
    """A state that counts the rows read from it."""

    def __init__(self, state: Readable) -> None:
        self._state, self.rows = state, 0

    def get(self, table: int, key: bytes) -> bytes | None:
        self.rows += 1
        return self._state.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        page = self._state.scan(table, prefix, after, limit)
        self.rows += max(1, len(page))
        return page


def time_views(states: Sequence[tuple[Readable, BlockContext, ViewInputs]]) -> dict[str, list[Timed]]:
    """Time each view on each of ``states``. Return the timings by view name."""
    found: dict[str, list[Timed]] = {}
    for name in ARGUMENTS:
        times_ms = best_ms([partial(_query, name, *each) for each in states])
        found[name] = []
        for (state, place, inputs), cpu_ms in zip(states, times_ms, strict=True):
            counted = _Counted(state)
            answer = _query(name, counted, place, inputs)
            refusal, size = (answer, 0) if isinstance(answer, str) else ("", len(answer))
            found[name].append(Timed(cpu_ms, counted.rows, refusal, size))
    return found


def _query(name: str, state: Readable, block: BlockContext, inputs: ViewInputs) -> bytes | str:
    """Return the response, or the code of the refusal."""
    inputs = inputs.others.get(name, inputs)
    try:
        return view(state, block, inputs.reader, name, inputs.arguments(name))
    except NoView as refusal:
        return refusal.code
