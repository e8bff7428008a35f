"""The views of pools and notes, their tasks, and the causes of their movements.

Pools and notes name no holder, so everybody may read them. A wallet reads all notes of a pool, and tries its key on
each: the node does not learn which are its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.pools import Income, Pool, PoolStatus, keeper_of, pool_of
from p2pledger.market.feature import Receivable
from p2pledger.market.features.confidential.openings import OVERDUE_MS, try_withdrawal
from p2pledger.market.features.confidential.rows import NoteRow
from p2pledger.market.holdings import queries
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.confidential import EnterPool, PayPoolIncome, SeizeNote, pool_account
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.confidential import NoteLine, Notes, NoteWithdrawal, PoolIncomeLine, PoolLine, Pools
from p2pledger.primitives.responses.views import TaskLine

NOTES_PAGE: Final = 256
POOLS_PAGE: Final = 64
MAX_INCOME_LINES: Final = 64
"""The limit on a pool's listed income. Further income appears once some of these lines are distributed."""
_CAUSES: Final = {
    EnterPool.code: BusinessCause.POOL_ENTRY,
    PayPoolIncome.code: BusinessCause.POOL_INCOME,
    SeizeNote.code: BusinessCause.REGULATORY_ORDER,
}


def pool(read: Reading, fields: Fields) -> PoolLine:
    """An asset's confidential pool."""
    return _require(read, fields.binary("asset", 16))


def pools(read: Reading, fields: Fields) -> Pools:
    """The confidential pools."""
    rows = read.books.rows(Pool, after=Pool.key(optional(fields, "after", 16)))
    lines = tuple(_pool_line(read, key[1:17], row) for key, row in islice(rows, POOLS_PAGE))
    return Pools(lines, lines[-1].asset if len(lines) == POOLS_PAGE else b"")


def notes(read: Reading, fields: Fields) -> Notes:
    """The unspent notes of a pool."""
    asset, after = fields.binary("asset", 16), optional(fields, "after")
    rows = read.books.rows(NoteRow, NoteRow.prefix(asset), NoteRow.key(asset, after))
    lines = tuple(_note_line(read, key[17:49], row) for key, row in islice(rows, NOTES_PAGE))
    return Notes(_require(read, asset), lines, lines[-1].id if len(lines) == NOTES_PAGE else b"")


def note(read: Reading, fields: Fields) -> NoteLine:
    """One unspent note. The node learns which note the reader cares about."""
    asset, identifier = fields.binary("asset", 16), fields.binary("note", 32)
    if (row := read.books.row(NoteRow, NoteRow.key(asset, identifier))) is None:
        raise NoView("unknown_note", f"{asset_text(asset)} has no such note, or it is spent")
    return _note_line(read, identifier, row)


def note_withdrawal(read: Reading, fields: Fields) -> NoteWithdrawal:
    """Whether an account could withdraw a note now. The query names no note and no amount."""
    asset, account = fields.binary("asset", 16), fields.binary("account", 32)
    read.scope.require("the withdrawals of", [account])
    try:
        try_withdrawal(Books(read.version), read.block, asset, account)
    except Refused as refusal:
        return NoteWithdrawal(refusal.reason.title, refusal.rule)
    return NoteWithdrawal("", "")


def _require(read: Reading, asset: bytes) -> PoolLine:
    if (row := pool_of(read.books, asset)) is None:
        raise NoView("unknown_pool", f"{asset_text(asset)} has no confidential pool")
    return _pool_line(read, asset, row)


def _pool_line(read: Reading, asset: bytes, row: Pool) -> PoolLine:
    keeper = keeper_of(read.books, asset)
    income = tuple(
        PoolIncomeLine(
            *(key[17:49], key[17:49] == row.redemption, each.record_ms, each.since_ms + OVERDUE_MS),
            *(each.money, read.decimals(each.money), each.received, each.left),
        )
        for key, each in islice(read.books.rows(Income, Income.prefix(asset)), MAX_INCOME_LINES)
    )
    status = "redeemed" if row.redemption and row.status is PoolStatus.OPEN else row.status.name.lower()
    return PoolLine(
        *(asset, status, pool_account(asset), keeper, row.regulator, row.key_holder == keeper, row.keys),
        *(row.notes, read.decimals(asset), row.units, row.offset, row.seized, row.redemption),
        *(row.money, read.decimals(row.money) if row.money else 0, row.proceeds, income, row.address),
    )


def _note_line(read: Reading, identifier: bytes, row: NoteRow) -> NoteLine:
    frozen_by = tuple(order for order, _ in row.freezes_at(read.block.time_ms))
    return NoteLine(identifier, row.note, row.commitment, row.keys, row.created_height, row.created_ms, frozen_by)


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the tasks of these accounts as the keepers or regulators of pools."""
    for key, row in read.books.rows(Pool):
        asset, regulator = key[1:17], acting_for(read.books, row.regulator)
        keeper, name, account = keeper_of(read.books, asset), asset_text(asset), pool_account(asset)
        if keeper in accounts and row.status is not PoolStatus.CLOSED:
            if row.key_holder != keeper:
                yield TaskLine("replace_pool_key", account, keeper, 0, f"the pool of {name} needs its new keeper's key")
            if row.units and row.redemption:
                yield TaskLine("redeem_notes", account, keeper, 0, f"the notes of {name} can be redeemed")
            elif row.units and row.status is PoolStatus.CLOSING:
                yield TaskLine("withdraw_note", account, keeper, 0, f"the pool of {name} closes when it is empty")
        if regulator in accounts and regulator != row.regulator and row.status is not PoolStatus.CLOSED:
            yield TaskLine(
                "replace_pool_key", account, regulator, 0, f"the pool of {name} needs its new regulator's key"
            )
        for by in sorted(accounts & {keeper, regulator}):
            for at, income in read.books.rows(Income, Income.prefix(asset)):
                overdue_ms = income.since_ms + OVERDUE_MS
                if by == keeper or overdue_ms <= read.block.time_ms:
                    sentence = f"the pool of {name} has income to distribute"
                    yield TaskLine("pay_pool_income", at[17:49], by, overdue_ms, sentence)


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    return Explanation(_CAUSES.get(movement.operation, BusinessCause.POOL_EXIT))


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the holdings of each pool's account as exposure to its keeper.

    The owners of the notes are hidden, and trade without credit.
    """
    for key, _ in read.books.rows(Pool):
        account, keeper = pool_account(key[1:17]), keeper_of(read.books, key[1:17])
        if read.scope.may_read_any((keeper, account)):
            for line in queries.holdings_of(read.version, account):
                held = read.books.holding(line.asset, account).free
                yield Receivable(account, keeper, line.asset, "conditional", held, "holders of confidential notes")
