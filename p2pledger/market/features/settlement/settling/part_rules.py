"""The rules for partial settlement."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.matching.linking import require_no_conflict
from p2pledger.market.features.settlement.queue.listing import requeue, requeue_rest
from p2pledger.market.features.settlement.rows import principal_of, require_revocable
from p2pledger.market.features.settlement.settling.finality import settle_part
from p2pledger.market.features.settlement.settling.waking import requeue_all
from p2pledger.market.features.settlement.timing.real_time import retry_in_real_time
from p2pledger.market.features.settlement.trade.parts import PartialConsent, as_splittable, require_few_legs, trade_of
from p2pledger.market.features.settlement.trade.record import TradeRecord, load_participation, record_of
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason


class AllowPartialRule:
    """Allows or forbids partial settlement. A choice for one trade overrides one for a security, which overrides one
    for all.

    who may     any account owner
    signed by   account
    needs       a security, if a minimum quantity is given; if an instruction is named, it must be unlocked and have one
                delivery, which the account delivers or receives
    changes     the account's consent, also for trades that are open
    refuses     not_permitted, unknown_asset, bad_part, unknown_instruction, retired, instruction_closed, irrevocable,
                not_a_participant, not_matched
    """

    def must_sign(self, books: Books, operation: AllowPartial) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: AllowPartial, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        _validate_security(books, operation)
        scope = operation.asset
        if operation.instruction:
            trade = _load_own_trade(books, operation)
            scope = trade.id
            retry_in_real_time(books, block, trade.id, trade.row)
            if require_calendar(books, trade.row.calendar).real_time:
                requeue(books, block, trade.id)
        elif operation.on:
            requeue_all(books, block)
        consent = PartialConsent(operation.on, operation.least)
        books.put(PartialConsent, PartialConsent.key(operation.account, scope), consent)


def _validate_security(books: Books, operation: AllowPartial) -> None:
    if operation.asset and require_asset(books, operation.asset).kind is not AssetKind.SECURITY:
        raise Refused(Reason.BAD_PART, f"{asset_text(operation.asset)} is no security")
    if operation.least and not operation.asset:
        raise Refused(Reason.BAD_PART, "a least quantity needs its asset")


def _load_own_trade(books: Books, operation: AllowPartial) -> TradeRecord:
    """Return the named trade. Refuse unless it can still be split, and the account is one of its sides."""
    identifier, row = principal_of(books, operation.instruction)
    require_revocable(row)
    require_few_legs(row)
    trade = record_of(books, identifier, row)
    if operation.account not in as_splittable(books, trade.legs, operation.asset).sides:
        raise Refused(Reason.NOT_A_PARTICIPANT)
    require_no_conflict(books, trade.id, trade.row)
    return trade


class SettlePartRule:
    """Settles some units of a trade against their share of each payment, rounded down.

    who may     a participant
    signed by   by
    needs       an unlocked instruction with one delivery; every side's consent to a part of this size; the requirements
                of *settle*, for the part
    changes     the part is a new instruction, settled and final; the original keeps the rest
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                bad_part, as *settle*
    """

    def must_sign(self, books: Books, operation: SettlePart) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SettlePart, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        part = load_participation(books, operation.instruction, operation.by)
        require_revocable(part.row)
        whole = trade_of(books, part.trade, part.row, operation.asset)
        settle_part(books, block, part.trade, part.row, whole, operation.quantity, operation.code)
        requeue_rest(books, block, part.trade, whole.delivery)
