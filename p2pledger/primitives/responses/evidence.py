"""The response of the view about double signing."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class EvidenceLine:
    """One node key that signed twice. ``kind`` is votes or seals; for seals, ``view`` is the slot.

    ``name`` is the key's validator name in that epoch, if it had one. The block of ``reported_height`` holds both
    statements.
    """

    key: bytes
    name: str
    kind: str
    epoch: int
    view: int
    reported_height: int


@dataclass(frozen=True, slots=True)
class EvidenceList:
    """A page of the evidence on the ledger, by key and epoch. ``next``: where the next page begins, if any."""

    lines: tuple[EvidenceLine, ...]
    next: bytes
