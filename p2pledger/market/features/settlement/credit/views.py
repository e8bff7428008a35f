"""Views of limits and committed positions, their tasks, and pre-trade checks."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH
from p2pledger.market.conditions.limits import LimitRow, available_under, limit_prefix
from p2pledger.market.conditions.parties import has_role
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow, Position
from p2pledger.market.features.settlement.credit.indexes import GRANTED, grantor_of
from p2pledger.market.holdings.stop import is_stopped
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.responses.credit import MAX_CHECKS, ChecksAnswer, CheckVerdict, LimitLine, Limits
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.amounts import amount_text


def limits(read: Reading, fields: Fields) -> Limits:
    """The limits and positions that a party has or has granted; without a party all that the reader may see."""
    party, after = optional(fields, "party"), optional(fields, "after", PART_KEY_WIDTH)
    accounts = set(read.accounts_for("the limits of", party)) if party else None
    lines: list[LimitLine] = []
    pager = Pager(read, 3)
    for key, row in pager.rows(_candidates(read, accounts, after)):
        sides = key[1:33], grantor_of(key, row)
        if read.scope.may_read_any(sides) if accounts is None else not accounts.isdisjoint(sides):
            lines.append(_limit_line(read, key, row) if isinstance(row, LimitRow) else _position_line(read, key, row))
            if len(lines) == PAGE:
                return Limits(tuple(lines), key)
    return Limits(tuple(lines), pager.next)


def _candidates(
    read: Reading, accounts: set[bytes] | None, after: bytes
) -> Iterator[tuple[bytes, LimitRow | CommitmentRow]]:
    """Yield limits and positions in key order. The result includes all that these accounts have or have granted, and
    may include others.
    """
    for index in GRANTED:
        prefix = index.row_prefix
        if prefix < after[:1]:
            continue
        start = after if after.startswith(prefix) else b""
        if accounts is None or not read.has_indexes:
            yield from read.books.rows(index.row, prefix, start or None)
            continue
        own = (read.books.rows(index.row, prefix + account, start or None) for account in sorted(accounts))
        rows = merge(chain.from_iterable(own), read.indexed(index, accounts, start), key=itemgetter(0))
        yield from (each for each, _ in groupby(rows))


def _limit_line(read: Reading, key: bytes, row: LimitRow) -> LimitLine:
    asset = key[33:49]
    available = available_under(read.books, key, row) if row.is_active else 0
    return LimitLine(
        LimitKind(key[0]).name.lower(), key[1:33], row.grantor, asset, read.decimals(asset), row.is_active,
        row.limit, row.used, available, row.peak, row.freed,
    )  # fmt: skip


def _position_line(read: Reading, key: bytes, row: CommitmentRow) -> LimitLine:
    position = Position(key[1:33], key[33:49], key[49:])
    is_active = read.block.time_ms < row.ends_ms
    available = position.available(read.books, row) if is_active else 0
    return LimitLine(
        "committed", position.account, position.venue, position.asset, read.decimals(position.asset), is_active,
        position.units(read.books, row), row.used, available, row.peak, row.freed, row.reserved, row.ends_ms,
    )  # fmt: skip


def limit_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a notice for each limit that was lowered below its usage. New trades are refused until enough settle."""
    for account in accounts:
        for kind in (LimitKind.CREDIT, LimitKind.VENUE, LimitKind.COUNTERPARTY):
            for key, row in read.books.rows(LimitRow, limit_prefix(kind, account)):
                if row.is_active and row.used > row.limit:
                    asset = key[33:49]
                    excess = f"{amount_text(row.used - row.limit, read.decimals(asset))} {read.labels.asset(asset)}"
                    what = f"open trades exceed the {kind.title} of {read.called(row.grantor)} by {excess}"
                    yield TaskLine("wait", asset, account, 0, f"{what}; new ones are refused until they settle")


def check_trades(
    version: core.Version, height: int, time_ms: int, fields: Fields, reader: Reader, *, by_firm: bool = False
) -> ChecksAnswer:
    """Answer a batch of pre-trade checks, for the venue or a reader who may read all of its accounts.

    The core reveals nothing about an account that has neither authorised the venue nor committed units to it.
    """
    venue, accounts = fields.binary("venue", 32), fields.binary("accounts", most=32 * MAX_CHECKS)
    count, odd = divmod(len(accounts), 32)
    if odd or not count:
        raise NoView("bad_arguments", f"a check needs 1 to {MAX_CHECKS} accounts of 32 bytes each")
    assets, amounts = fields.binary("assets", 16 * count), fields.binary("amounts", 8 * count)
    if not has_role(Books(version), venue, Role.VENUE):
        raise NoView("bad_arguments", "the account given as the venue is not a venue")
    if not reader.may_read(venue):
        for at in range(0, len(accounts), 32):
            reader.require("the limits of", [accounts[at : at + 32]])
    verdicts, available = version.check_trades(time_ms, venue, accounts, assets, amounts, by_firm)
    if is_stopped(version):  # The later verdicts stay, since they say that the venue may know nothing of the account.
        verdicts, available = bytes([max(each, CheckVerdict.RESTRICTED) for each in verdicts]), bytes(8 * count)
    return ChecksAnswer(height, verdicts, available)
