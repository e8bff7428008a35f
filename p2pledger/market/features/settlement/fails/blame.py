"""Who pays if several sides are short at the cut-off: securities are checked before money (rules version 8).

A failing trade is retried only when the holding that it lacks is funded. A holding that is checked earlier may run
short meanwhile. The attempt therefore notes what each of those would pay, and their *available* units are copied after
every block until the cut-off: the free ones, less those of customers and creditors. So are the units of a committed
position that the trade uses, which an order may seize. The assessment reads the copies, however late it runs.

The end of such a claim leads to a retry only by a slow pass. If one makes a side short, all holdings are checked.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import ClassVar

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.debts import Payable, unreserved
from p2pledger.market.conditions.reorganisations import timed_changes
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.queue.listing import MAX_HOLDINGS, deliveries_of
from p2pledger.market.features.settlement.queue.rows import free_units
from p2pledger.market.features.settlement.rows import LegRow, TradeId
from p2pledger.market.features.settlement.timing.outages import Watch, after_backlog, watch_cut_off
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.flags import AssetFlag, asset_flags
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import AssetKind


@dataclass(frozen=True, slots=True)
class CutOffBalance(PartRow):
    """A holding's available units, until a day's cut-off.

    The key is the holding, calendar and day (4 bytes), and the first 12 bytes of ``commitment``.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 21

    calendar: str
    day: int
    available: int
    checks: int
    """The number of rows that refer to it."""
    checked_ms: int
    """The time of the newest check. The copy stays in the units of that time."""
    commitment: bytes
    """The reference of the committed position that its checks use; empty if they use none."""
    committed: int
    """The units in that position."""


@dataclass(frozen=True, slots=True)
class CoverCheck(PartRow):
    """The penalties that replace a day's pending ones, if a holding has fewer than ``needed`` units at the cut-off.

    The key is the instruction, the day (4 bytes) and the position of the check (1 byte).
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 22

    balance: bytes
    """The key of its ``CutOffBalance``."""
    needed: int
    penalties: tuple[Penalty, ...]
    is_complete: bool
    """Whether all holdings are checked. If none of them is short, nobody pays."""
    committed: int
    """The most units that the trade may take from the committed position."""

    @property
    def holding(self) -> bytes:
        return self.balance[1:49]


def checked_holdings(books: Books, block: BlockContext, legs: Sequence[LegRow], short: LegRow) -> list[bytes]:
    """Return the holdings to check at the cut-off, after an attempt has found the leg ``short`` unfunded.

    These are the holdings whose shortfall would take the blame first: securities come before money. If customers or
    creditors have claims on the short holding, the list has all of the trade's holdings, including that one.
    """
    lacking = short.asset + short.giver
    is_claimed = available_units(books, block, lacking) < free_units(books, lacking)
    if not is_claimed and short is legs[0] and require_asset(books, short.asset).kind is not AssetKind.MONEY:
        return []
    holdings = sorted(deliveries_of(legs), key=lambda each: require_asset(books, each[:16]).kind is AssetKind.MONEY)
    if is_claimed and len(holdings) <= MAX_HOLDINGS:
        return holdings
    return holdings[: holdings.index(lacking)][:MAX_HOLDINGS]


def available_units(books: Books, block: BlockContext, holding: bytes) -> int:
    """Return the free units that belong to no customer, and are reserved for no debt."""
    asset, account = holding[:16], holding[16:]
    if not free_units(books, holding):
        return 0
    return max(0, unreserved(books, block, account, asset) - allocated(books, account, asset))


def _committed_units(books: Books, holding: bytes, commitment: bytes) -> int:
    return amount_in(books, holding[:16], holding[16:], Spot(Bucket.COMMITTED, commitment)) if commitment else 0


def follow_balance(
    books: Books, block: BlockContext, holding: bytes, commitment: bytes, calendar: str, day: int
) -> bytes:
    """Have a holding's balance copied until a day's cut-off, for one more check. Return the key of the copy."""
    key = CutOffBalance.key(holding, calendar_key(calendar), day.to_bytes(4), commitment[:12])
    checks = earlier.checks if (earlier := books.row(CutOffBalance, key)) else 0
    available, committed = available_units(books, block, holding), _committed_units(books, holding, commitment)
    balance = CutOffBalance(calendar, day, available, checks + 1, block.time_ms, commitment, committed)
    books.put(CutOffBalance, key, balance)
    return key


def reclaimed_holdings(parent: core.Version, version: core.Version) -> Iterator[bytes]:
    """Yield the copied holdings on which a block has changed the claims of customers or creditors."""
    if not version.scan(Table.FAILS, CutOffBalance.prefix(), limit=1):
        return
    for table, prefix in (Table.BENEFICIARIES, b""), (Table.OBLIGATIONS, Payable.prefix()):
        after = Payable.key() if prefix else b""
        while (changes := version.changes(parent, table, after or None, 1)) and changes[0][0].startswith(prefix):
            after = changes[0][0]
            side = after[len(prefix) :]
            if version.scan(Table.FAILS, CutOffBalance.prefix(holding := side[32:48] + side[:32]), limit=1):
                yield holding


def copy_balance(before: Books, books: Books, block: BlockContext, holding: bytes) -> None:
    """After a block, update the copies of a balance whose cut-off has not passed, or still waits for a backlog."""
    due_ms = min(next_due_ms(before.state) or block.time_ms, block.time_ms)
    for key, row in list(books.rows(CutOffBalance, CutOffBalance.prefix(holding))):
        now_ms = after_backlog(before, block, row.calendar, due_ms).as_of_ms
        if now_ms <= require_calendar(books, row.calendar).cut_off_ms(row.day):
            _update_copy(books, block, key, row)


def close_day(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: a check for an outage (``outages.py``).

    In the first block after the cut-off it follows the attempts that count as of the cut-off, and copies their results.
    """
    watch = books.row(Watch, Watch.key(reference))
    if watch and block.parent is not None and books.scan_stored(Table.FAILS, CutOffBalance.prefix(), None, 1):
        cut_off_ms = require_calendar(books, watch.calendar).cut_off_ms(watch.day)
        is_first = watch.due_ms <= cut_off_ms + 1 <= block.time_ms
        for holding in books.keys_changed(block.parent, Table.HOLDINGS) if is_first else ():
            prefix = CutOffBalance.prefix(holding, calendar_key(watch.calendar), watch.day.to_bytes(4))
            for key, row in list(books.rows(CutOffBalance, prefix)):
                _update_copy(books, block, key, row)
    return watch_cut_off(books, block, reference)


def _update_copy(books: Books, block: BlockContext, key: bytes, row: CutOffBalance) -> None:
    """Copy a balance, unless a reorganisation changes its units. The retry after that renews the checks."""
    asset, holding = key[1:17], key[1:49]
    if not asset_flags(books, asset) & AssetFlag.CLOSED and not timed_changes(books, asset, row.checked_ms):
        available, committed = available_units(books, block, holding), _committed_units(books, holding, row.commitment)
        books.put(CutOffBalance, key, replace(row, available=available, committed=committed))


def take_checks(books: Books, identifier: TradeId, day: int) -> list[tuple[CoverCheck, int]]:
    """Delete a trade's checks for a day. Return them in order, each with the units that cover it."""
    taken = []
    for key, check in list(books.rows(CoverCheck, CoverCheck.prefix(identifier, day.to_bytes(4)))):
        balance = books.row(CutOffBalance, check.balance)
        assert balance is not None, "the state is broken: a check without its balance"
        rest = replace(balance, checks=balance.checks - 1)
        books.put(CutOffBalance, check.balance, rest if rest.checks else None)
        books.put(CoverCheck, key, None)
        taken.append((check, balance.available + min(check.committed, balance.committed)))
    return taken


def check_cover_checks(state: Readable) -> Iterator[str]:
    """Check that an assessment will delete each check, and each copy with its last check."""
    books = Books(state)
    checks = dict(books.rows(CoverCheck))
    pending = {key[1:37] for key, row in books.rows(Penalty) if row.status is PenaltyStatus.PENDING}
    if any(key[1:37] not in pending for key in checks):
        yield "a check of cover has no pending penalty"
    if Counter(each.balance for each in checks.values()) != {key: row.checks for key, row in books.rows(CutOffBalance)}:
        yield "the balances at the cut-off are not those of the checks"
