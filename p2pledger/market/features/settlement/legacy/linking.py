"""Links a side to the trade that its common reference names, under rules version 8."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.lifecycle.holds import pass_holds
from p2pledger.market.features.settlement.matching.comparing import is_between_firms, states_all_deliveries
from p2pledger.market.features.settlement.matching.linking import pass_consents, put_conflicting, with_affirmation
from p2pledger.market.features.settlement.rows import (
    LINK_REFUSED,
    InstructionRow,
    LegRow,
    TradeId,
    legs_of,
    participants_of,
    principal_of,
    put_instruction,
    require_instruction,
    with_due,
)
from p2pledger.market.features.settlement.search.firms import restate
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    BOTH_FIRMS,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    find_listing,
    list_side,
    list_trade,
    listed,
    unbooked_firms,
)
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_earlier_trades
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason


def is_on_party_trade(books: Books, side: bytes) -> bool:
    """Return whether a listed side has retired, or belongs to a live trade that no venue entered."""
    if books.row(InstructionRow, side) is None:
        return True
    identifier, trade = principal_of(books, side)
    return trade.origin is Origin.PARTY and is_live(books, identifier, trade)


def attach_to_trade(
    books: Books, block: BlockContext, identifier: bytes, side: InstructionRow, key: TradeKey, only: bytes = b""
) -> bool:
    """Link a side to the trade that it names, or write it as conflicting. Return False if there is no such trade.

    With ``only``, that trade is the one candidate, and the caller has charged for it.
    """
    bit = key.bit_of(books, side.by)
    if only:
        is_unbooked = unbooked_firms(books, key, require_instruction(books, only)) & bit
        found = find_listing(books, key, only)
        candidates = [(only, found[1])] if found and is_unbooked else []
    else:
        list_earlier_trades(books, block, key)
        candidates = listed(books, key, bit, BOTH_FIRMS)
    conflict, has_retired = b"", False
    for candidate, listing in candidates:
        block.effort.note(SlowPath.LISTED_TRADE)
        if (trade := books.row(InstructionRow, candidate)) is None or trade.trade_day != key.trade_day:
            has_retired = True
        elif is_live(books, candidate, trade):
            agreed = listing.legs or legs_of(books, candidate)
            add_search_work(block, 0 if only else len(agreed) * SEARCH_STEP_WORK)
            if side.settle_day == trade.settle_day and (legs := _stated_legs(books, key, identifier, side, agreed)):
                _link(books, block, key, identifier, side, TradeId(candidate), legs, agreed)
                list_side(books, key, identifier, trade.origin)
                return True
            conflict = conflict or candidate
    if conflict:
        pass_holds(books, block, identifier, side.by, TradeId(conflict))
        put_conflicting(books, key, identifier, side, conflict)
    elif has_retired:
        raise Refused(Reason.RETIRED, "the trade with this common reference has settled")
    return bool(conflict)


def attach_without_refusal(
    books: Books, block: BlockContext, identifier: bytes, side: InstructionRow, key: TradeKey, only: bytes = b""
) -> bool:
    """Like ``attach_to_trade``, for a side that is on the ledger already. A refusal makes it conflicting.

    If it kept waiting, it could match a side without a common reference, and settle beside its trade.
    """
    mark = books.savepoint()
    with suppress(Refused):
        return attach_to_trade(books, block, identifier, side, key, only)
    books.roll_back_to(mark)
    if not only:
        list_earlier_trades(books, block, key)
    trades = [only] if only else [each for each, _ in listed(books, key, key.bit_of(books, side.by), BOTH_FIRMS)]
    if not trades:
        return False
    trade = next((each for each in trades if books.row(InstructionRow, each)), trades[0])
    with suppress(Refused):
        pass_holds(books, block, identifier, side.by, TradeId(trade))
    put_conflicting(books, key, identifier, replace(side, rule=LINK_REFUSED), trade)
    return True


def _stated_legs(
    books: Books, key: TradeKey, identifier: bytes, side: InstructionRow, agreed: Sequence[LegRow]
) -> list[LegRow]:
    """Return the trade's legs in the order in which a side states them; none if the side has other terms."""
    own_bit = key.bit_of(books, side.by)

    def means(stated: bytes, account: bytes) -> bool:
        bit = key.bit_of(books, account)
        is_of_firm = bit != 0 and key.bit_of(books, stated) == bit
        return stated == account or (is_of_firm and (bit != own_bit or stated in key.firms))

    left = [leg for leg in agreed if own_bit in (key.bit_of(books, leg.giver), key.bit_of(books, leg.taker))]
    legs = []
    for stated in legs_of(books, identifier):
        tolerance = side.tolerance if require_asset(books, stated.asset).kind is AssetKind.MONEY else 0
        for leg in left:
            is_near = leg.asset == stated.asset and abs(leg.amount - stated.amount) <= tolerance
            if is_near and means(stated.giver, leg.giver) and means(stated.taker, leg.taker):
                left.remove(leg)
                legs.append(leg)
                break
        else:
            return []
    return [] if any(is_between_firms(books, key, leg) for leg in left) else legs


def _link(
    books: Books,
    block: BlockContext,
    key: TradeKey,
    identifier: bytes,
    side: InstructionRow,
    principal: TradeId,
    legs: Sequence[LegRow],
    agreed: Sequence[LegRow],
) -> None:
    """Make a side follow its trade. ``legs`` are those that it states, of the trade's ``agreed`` ones."""
    pass_holds(books, block, identifier, side.by, principal)
    pass_consents(books, key, identifier, side, principal)
    trade = require_instruction(books, principal)
    own_bit = key.bit_of(books, side.by)
    names_own_accounts = all(
        account == named or key.bit_of(books, account) != own_bit
        for leg, stated in zip(legs, legs_of(books, identifier), strict=True)
        for account, named in ((leg.giver, stated.giver), (leg.taker, stated.taker))
    )
    participants = participants_of(books, identifier)
    accounts = [
        account
        for account, affirmation in participants
        if affirmation.affirmed and key.bit_of(books, account) == own_bit
    ]
    for account in accounts if trade.is_open else ():
        if names_own_accounts and states_all_deliveries(agreed, account, legs):
            trade = with_affirmation(books, block, principal, trade, account)
    side = with_due(books, identifier, side, None, 0)
    side = replace(side, calendar=trade.calendar, pair=principal, is_principal=False)
    restate(books, identifier, side, side.counterparty, legs)
    trade = replace(trade, links=trade.links + identifier)
    put_instruction(books, principal, trade)
    if listing := find_listing(books, key, principal):
        books.put(KeyedInstruction, listing[0], None)
        list_trade(books, key, principal, trade, listing[1].legs)
