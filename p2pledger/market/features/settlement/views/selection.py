"""Finds some of a firm's open instructions without reading the rows of all.

The state's index lists the first bytes of the identifiers of an account's open instructions. The keys of the task
queue, of the index by asset and of a history index's list of hindered trades have those bytes too, and each costs about
a hundredth of a trade's rows. So a firm with many open instructions filters the market's keys, and reads only the rows
of those that remain.

It gives up after ``_KEYS_FOR_EACH`` keys for each of its instructions, and reads its own rows instead. A large market
therefore never costs it much more than its own business does.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.market.features.settlement.indexes import (
    INSTRUCTIONS_BY_ASSET,
    OPEN_INSTRUCTIONS,
    QUEUED,
    open_parts,
    queued_among,
    queued_instructions,
)
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.due import DueItem, due_key, is_scheduled
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.asset_indexes import asset_subject, without_money
from p2pledger.market.reading.indexes import is_complete, listed_parts
from p2pledger.primitives.text.dates import DAY_MS

_MIN_FILTERED: Final = 16
"""The rows of fewer open instructions are simply read."""
_KEYS_FOR_EACH: Final = 64


def _part_of(task_key: bytes) -> bytes:
    return task_key[-32:][: OPEN_INSTRUCTIONS.width]


def _key_of(item: DueItem) -> bytes:
    return due_key(item.time_ms, item.kind, item.reference)


def _queued_after(read: Reading, accounts: Collection[bytes], after: bytes) -> Iterator[DueItem]:
    return (item for item in queued_instructions(read, accounts) if _key_of(item) > after)


def _max_keys(own: Collection[bytes]) -> int:
    return _KEYS_FOR_EACH * len(own) if len(own) >= _MIN_FILTERED else 0


def _narrow(own: set[bytes], wanted: Iterator[bytes]) -> set[bytes]:
    """Return the own parts that are wanted, or all if there are too many wanted ones to read."""
    some = list(islice(wanted, _max_keys(own)))
    return own.intersection(some) if len(some) < _max_keys(own) else own


def open_task_keys(read: Reading, accounts: Collection[bytes], after: bytes = b"") -> Iterator[bytes]:
    """Yield task keys in order after ``after``, among which are those of these accounts' open instructions.

    Without accounts, they are everybody's. The caller checks each row, and may stop early.
    """
    keys = read.task_keys(after, QUEUED)
    if not (accounts and read.has_indexes):
        yield from keys
        return
    own = open_parts(read, accounts)
    for _ in range(_max_keys(own)):
        if not (after := next(keys, b"")):
            return
        if _part_of(after) in own:
            yield after
    for item in _queued_after(read, accounts, after):
        if is_scheduled(read.books, item.time_ms, item.kind, item.reference):  # Else a closing cycle has taken it.
            yield _key_of(item)


def hindered_task_keys(read: Reading, accounts: Collection[bytes], after: bytes = b"") -> Iterator[bytes]:
    """Like ``open_task_keys``, but it may leave out the trades that only wait for their settlement time."""
    hindered = read.hindered_tasks(after)
    if not (accounts and read.has_indexes):
        return read.task_keys(after, QUEUED) if hindered is None else hindered
    if hindered is None:
        return map(_key_of, _queued_after(read, accounts, after))
    own = open_parts(read, accounts)
    return (key for key in hindered if _part_of(key) in own)


def hindered_instructions(
    read: Reading, accounts: Collection[bytes], after: bytes, where: Callable[[InstructionRow], bool] | None = None
) -> Iterator[tuple[bytes, InstructionRow]]:
    """Yield open instructions of these accounts in key order after ``after``. Those in time may be left out."""
    among = _hindered_or_due(read, accounts, 0) if read.has_indexes else None
    return read.indexed(OPEN_INSTRUCTIONS, accounts, after, among=among, where=where)


def queued_by_last_day(read: Reading, accounts: Collection[bytes]) -> list[DueItem]:
    """Like ``queued_instructions``, but it may leave out those that only wait for a day after ``read.last_day``."""
    if read.last_day is not None and accounts and read.has_indexes:
        before_ms = (read.last_day + 2) * DAY_MS  # By then the day has ended in every calendar.
        if (parts := _hindered_or_due(read, accounts, before_ms)) is not None:
            return queued_among(read, accounts, parts)
    return queued_instructions(read, accounts)


def _hindered_or_due(read: Reading, accounts: Collection[bytes], before_ms: int) -> set[bytes] | None:
    """Return at least the ``open_parts`` that are hindered or due before a time; None if nothing lists the hindered."""
    if (hindered := read.hindered_tasks(b"")) is None:
        return None
    due = read.task_keys(kinds=QUEUED, before_ms=before_ms) if before_ms else ()
    return _narrow(open_parts(read, accounts), map(_part_of, chain(hindered, due)))


def queued_in_assets(read: Reading, accounts: Collection[bytes], assets: Collection[bytes]) -> list[DueItem]:
    """Like ``queued_instructions``, but it may leave out those that have no leg in any of these assets."""
    if not assets:
        return []
    if not (accounts and read.has_indexes and is_complete(read.books, INSTRUCTIONS_BY_ASSET.gate)):
        return queued_instructions(read, accounts)
    own = open_parts(read, accounts)
    if _max_keys(own) and len(list(without_money(read.books, *assets))) == len(assets):  # Money has no entries.
        parts = listed_parts(read.version, INSTRUCTIONS_BY_ASSET, set(map(asset_subject, assets)), b"")
        own = _narrow(own, parts)
    return queued_among(read, accounts, own)
