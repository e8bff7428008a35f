"""A node's counts of proposals (``node/proposal_counts.py``) by name, for its metrics and the query ``attendance``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import astuple
from typing import TYPE_CHECKING

from p2pledger.engine.node.proposal_counts import OUTCOMES
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass

if TYPE_CHECKING:
    from p2pledger.engine.network.read_only import ReadOnlyNode


@dataclass(frozen=True, slots=True)
class Attendance:
    """The leader slots of one validator, by outcome. If its name is unknown, ``name`` is a prefix of its key."""

    name: str
    key: bytes
    proposed: int
    missed: int
    withheld: int
    excused: int
    passed: int

    def values(self) -> tuple[Value, ...]:
        return astuple(self)

    @classmethod
    def decode(cls, values: Value) -> Attendance:
        """Decode an entry. Raises PeerFault if it is malformed."""
        fields = Fields(values, what="attendance", count=7)
        return cls(fields.text("name"), fields.binary("key"), *(fields.integer("count") for _ in range(5)))


def attendance_of(node: ReadOnlyNode, other_names: Mapping[bytes, str]) -> list[Attendance]:
    """Return the counts of the current validators and all other counted keys, by name.

    Validators' names override ``other_names``.
    """
    seats, counted = node.validators.members, node.proposal_counts.by_key
    names = {**other_names, **{seat.key: seat.name for seat in (*node.genesis.validators, *seats)}}
    lines = []
    for key in counted.keys() | {seat.key for seat in seats}:
        counts = counted.get(key, Counter[str]())
        numbers = [counts[outcome] for outcome in OUTCOMES]
        lines.append(Attendance(names.get(key) or key.hex()[:16], key, *numbers))
    return sorted(lines, key=lambda line: (line.name, line.key))
