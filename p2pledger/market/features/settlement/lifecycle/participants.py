"""The participants of an instruction: the accounts that must agree before it can settle.

They are its sender, its counterparty if it names one, and every deliverer. Each has an ``AffirmationRow``, with its
affirmation, its hold and its request to cancel. The instruction's row counts them.

The sender agrees by entering the instruction. The others *affirm* the digest of its dates and legs, or enter a matching
instruction. An account can also give a venue standing authority, and then need not affirm that venue's instructions if
they move a security.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import has_defaulted, market_of
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    TradeId,
    accounts_in,
    affirmation_key,
    legs_of,
    require_participant,
)
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason

IN_DEFAULT: Final = "an account has defaulted in this market"


def with_participant(
    books: Books, identifier: bytes, row: InstructionRow, account: bytes, *, affirmed: bool
) -> InstructionRow:
    """Add an account as a participant, unless it is one already. Return the instruction's row with the new counts."""
    key = affirmation_key(identifier, account)
    if books.row(AffirmationRow, key) is not None:
        return row
    books.put(AffirmationRow, key, AffirmationRow(affirmed))
    return replace(row, participants=row.participants + 1, affirmed=row.affirmed + affirmed)


def carry(
    books: Books, identifier: TradeId, row: InstructionRow, account: bytes, affirmation: AffirmationRow
) -> InstructionRow:
    """Add an affirmation and a hold to those that an account has in an instruction. Return its row, unwritten."""
    row = with_participant(books, identifier, row, account, affirmed=False)
    key = affirmation_key(identifier, account)
    present = require_participant(books, identifier, account)
    now = AffirmationRow(present.affirmed or affirmation.affirmed, present.held or affirmation.held, present.cancels)
    books.put(AffirmationRow, key, now)
    return replace(
        row,
        affirmed=row.affirmed + now.affirmed - present.affirmed,
        holds=row.holds + now.held - present.held,
    )


def has_authorised(books: Books, venue: bytes, account: bytes) -> bool:
    row = books.row(AffirmationRow, affirmation_key(venue, account))
    return row is not None and row.affirmed


def names_defaulter(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether an account that delivers or receives in an instruction has defaulted in its market."""
    market = market_of(books, row.calendar) if block.has(Gate.NO_TRADES_AFTER_DEFAULT) else None
    if market is None:
        return False
    accounts = {account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)}
    return any(has_defaulted(books, market, account) for account in sorted(accounts))


def require_able_to_trade(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Refuse if one of an instruction's accounts was expelled or has defaulted while it waited.

    The checks of its counterpart cover only the accounts that the counterpart names.
    """
    accounts = accounts_in(legs_of(books, identifier))
    require_unexpelled(books, [row.by, *accounts])
    if names_defaulter(books, block, identifier, row):
        raise Refused(Reason.BAD_NETTING, IN_DEFAULT)


def read_converting_assets(books: Books, identifier: TradeId) -> None:
    """Read an instruction's assets while a reorganisation is converting any register.

    Reading an asset that is being converted refuses the operation, so no rule sees a half-converted instruction.
    """
    if converting_assets(books):
        for leg in legs_of(books, identifier):
            require_asset(books, leg.asset)
