"""Two lists of open trades, by which exceptions and fails are found without reading the healthy trades.

    list       has the open principal instructions that          key after the list's byte
    hindered   wait for more than their settlement time          that of their scheduled task: the most urgent is first
               or are on hold, or are asked to be cancelled
    failed     have failed, even if they are locked meanwhile    their identifier

The lists are rows of the key space UNSETTLED, so each height has its own. They follow from the rows of INSTRUCTIONS,
and the index derives them while it writes. A list may have too many instructions, so its reader checks each row.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.market.features.settlement.rows import InstructionRow, IsoReason, Settlement
from p2pledger.market.history.packed import UNSETTLED, Packed
from p2pledger.market.holdings.due import DueKind, due_key
from p2pledger.market.index.mentions import POSITIONS, StoredInstruction, decode_instructions
from p2pledger.market.index.reader import IndexReader

IN_TIME: Final = ("", "FUTU", "CYCL")
"""The reason codes of instructions that only wait for their settlement time."""
_HINDERED: Final = b"\0"
_FAILED: Final = b"\1"
_DECIDING: Final = "processing", "matched", "settlement", "reason", "participants", "affirmed", "is_principal"
_REQUESTS: Final = "holds", "cancels"
_STANDING: Final = itemgetter(*itemgetter(*_DECIDING, *_REQUESTS)(POSITIONS))
_LOCKED, _DUE_MS, _DUE_KIND = itemgetter("irrevocable", "due_ms", "due_kind")(POSITIONS)
_MAX_STANDINGS: Final = 4_096


def is_failing(row: InstructionRow) -> bool:
    """Return whether an instruction's last settlement attempt failed.

    That includes a locked instruction that a regulatory order blocks, although its row says pending.
    """
    return row.settlement is Settlement.FAILING or (row.is_locked and row.reason is IsoReason.SBLO)


def hindered_tasks(index: IndexReader, height: int, after: bytes = b"") -> Iterator[bytes] | None:
    """Return the task keys of the hindered trades at a height, in order after ``after``; None if there is no list.

    A trade that has no task is listed at time 0.
    """
    if height < index.subjects_from:
        return None
    return (key[1:] for key, _ in queries.rows(index.at(height), UNSETTLED, _HINDERED, _HINDERED + after))


def failed_trades(index: IndexReader, height: int) -> list[bytes] | None:
    """Return the open trades at a height that have failed, in order; None if there is no list."""
    if height < index.subjects_from:
        return None
    return [key[1:] for page in index.pages(UNSETTLED, height, _FAILED) for key, _ in page]


def ended_fails(index: IndexReader, after: int, last: int) -> Iterator[tuple[int, bytes]] | None:
    """Return (height, identifier) of each failed trade that has ended above ``after``; None if there is no list."""
    if max(after, 1) < index.subjects_from:  # No trade is open before the first block.
        return None
    changes = index.rows_between(UNSETTLED, after + 1, last, _FAILED)
    return ((height, key[1:]) for height, key, row in changes if row is None)


class UnsettledLists:
    """The lists after the block at a height, which the index's writer keeps in memory.

    If the stored ones are outdated, they are derived from all instructions, and corrected with the next block.
    """

    def __init__(self, index: IndexReader, height: int, *, is_outdated: bool) -> None:
        self._keys: dict[bytes, tuple[bytes, ...]] = {}
        """The keys of each listed instruction."""
        self._changes: dict[bytes, bytes | None] = {}
        self._verdicts: dict[object, tuple[bool, bool, bool]] = {}
        """Whether a trade is open, hindered and failing, by the few fields that decide it."""
        for page in index.pages(UNSETTLED, height):
            for key, _ in page:
                if is_outdated:
                    self._changes[key] = None
                else:
                    self._keys[key[-32:]] = *self._keys.get(key[-32:], ()), key
        for page in index.pages(InstructionRow.table, height) if is_outdated else ():
            self._update(decode_instructions(page), lacks_past=True)

    @property
    def size(self) -> int:
        """An upper bound on the number of rows."""
        return 2 * len(self._keys)

    def add_changes(self, packed: Packed, changed: Sequence[StoredInstruction], deleted: Iterable[bytes]) -> Packed:
        """Return the next block's history with the changes to the lists that follow from those of its instructions."""
        self._update(changed)
        for key in deleted:
            self._replace(key, ())
        changes, self._changes = sorted(self._changes.items()), {}
        listed = b"".join([core.pack_record(key, packed.height, row) for key, row in changes])
        return replace(packed, parts={**packed.parts, UNSETTLED: listed}) if listed else packed

    def _update(self, rows: Sequence[StoredInstruction], *, lacks_past: bool = False) -> None:
        """List these instructions as their rows say. If it ``lacks_past``, any locked trade may have failed."""
        for identifier, row, values in rows:
            is_locked = any(values[_LOCKED])
            standing = _STANDING(values), is_locked
            is_open, is_hindered, has_failed = self._verdicts.get(standing) or self._decide(standing, row)
            keys = []
            if is_hindered:
                keys.append(_HINDERED + due_key(values[_DUE_MS], DueKind(values[_DUE_KIND]), identifier))
            if is_open and (
                has_failed or (lacks_past and is_locked) or _FAILED + identifier in self._keys.get(identifier, ())
            ):
                keys.append(_FAILED + identifier)
            if keys or identifier in self._keys:
                self._replace(identifier, keys)

    def _decide(self, standing: object, stored: bytes) -> tuple[bool, bool, bool]:
        if len(self._verdicts) >= _MAX_STANDINGS:
            self._verdicts.clear()
        row = InstructionRow.decode(stored)
        is_open = row.is_open and row.is_principal
        is_hindered = (
            is_failing(row) or not row.is_agreed or row.reason not in IN_TIME or bool(row.holds or row.cancels)
        )
        verdict = self._verdicts[standing] = is_open, is_open and is_hindered, is_failing(row)
        return verdict

    def _replace(self, identifier: bytes, keys: Iterable[bytes]) -> None:
        old, new = self._keys.pop(identifier, ()), tuple(keys)
        self._changes |= {key: None for key in old if key not in new} | {key: b"" for key in new if key not in old}
        if new:
            self._keys[identifier] = new
