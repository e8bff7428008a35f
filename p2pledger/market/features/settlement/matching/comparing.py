"""Whether an instruction states an existing trade, and which charges it would add to it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.legs.charges import charges_of, label_charges, principal_legs
from p2pledger.market.features.settlement.rows import AssetId, FirmId, LegRow, legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.trade.record import TradeRecord, firm_of
from p2pledger.market.features.settlement.trade.trade_keys import BOTH_FIRMS, TradeKey, add_search_work
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.names import AssetKind

_ChargeKind = tuple[FirmId, FirmId, AssetId]
"""A charge's payer, payee and asset. Two instructions of a trade that state the same kind mean the same charge."""


class Link(NamedTuple):
    """How a side relates to its trade."""

    legs: list[LegRow]
    """The side's legs, with the trade's accounts and amounts."""
    agreed: list[LegRow]
    """The trade's legs as they were first agreed."""
    new_charges: list[LegRow]


def is_between_firms(books: Books, key: TradeKey, leg: LegRow) -> bool:
    return key.bit_of(books, leg.giver) | key.bit_of(books, leg.taker) == BOTH_FIRMS


def states_all_deliveries(agreed: Sequence[LegRow], account: bytes, legs: Sequence[LegRow]) -> bool:
    """Return whether an account delivers in a trade, and in no legs but these."""
    owed = Counter(leg for leg in agreed if leg.giver == account)
    return bool(owed) and owed <= Counter(legs)


def compare_side(
    books: Books, key: TradeKey, side: TradeRecord, trade: TradeRecord, agreed: Sequence[LegRow]
) -> Link | None:
    """Return the link of a side that has a trade's terms; None if they differ.

    The side must state every leg between the two firms. It may omit charges, and add those that it pays itself.
    """
    if side.row.settle_day != trade.row.settle_day:
        return None
    venue = trade.row.place_of_trade
    labelled = label_charges(books, agreed, venue)  # Trades from before rules version 9 have no labels.
    left = [*labelled, *trade.row.added_charges]
    existing = {_kind_of(books, each) for each in charges_of(left)}
    link = Link([], labelled, [])
    for stated in label_charges(books, side.legs, venue):
        # A tolerance would reveal the other firm's fee, which a closed network hides.
        takes_part = key.bit_of(books, side.sender) in (
            key.bit_of(books, stated.giver),
            key.bit_of(books, stated.taker),
        )
        if leg := _take_equal(books, key, stated, left, side.row.tolerance if takes_part else 0):
            link.legs.append(leg if takes_part else stated)
            continue
        is_own = signer_of(books, stated.giver) == signer_of(books, side.sender)
        if not (stated.is_charge and is_own) or _kind_of(books, stated) in existing:
            return None
        link.legs.append(stated)
        link.new_charges.append(stated)
    return None if any(is_between_firms(books, key, leg) for leg in left) else link


def has_same_principal(
    books: Books, key: TradeKey, report: TradeRecord, trade: TradeRecord, agreed: Sequence[LegRow]
) -> bool:
    """Return whether a venue's report or an allocation has the settlement date and principal legs of a firms' trade."""
    left = principal_legs(label_charges(books, agreed, report.row.place_of_trade))
    stated = principal_legs(label_charges(books, report.legs, report.row.place_of_trade))
    are_equal = all(_take_equal(books, key, leg, left, trade.row.tolerance, is_exact=True) for leg in stated)
    return are_equal and not left and report.row.settle_day == trade.row.settle_day


def whole_legs(books: Books, block: BlockContext, key: TradeKey, trade: TradeRecord) -> list[LegRow]:
    """Return the legs of a trade and of its settled parts, and its added charges.

    All but those between the two firms count as charges, since a trade from before rules version 9 has no labels.
    """
    parts = (books.row(Pieces, Pieces.key(trade.id)) or Pieces()).parts
    add_search_work(block, parts * SEARCH_STEP_WORK)
    legs = [*trade.legs, *(leg for number in range(parts) for leg in legs_of(books, part_id(trade.id, number + 1)))]
    return [*(replace(leg, is_charge=not is_between_firms(books, key, leg)) for leg in legs), *trade.row.added_charges]


def lacking_charges(books: Books, report: TradeRecord, present: Sequence[LegRow]) -> list[LegRow]:
    """Return the part of a report's or allocation's charges that is not among a trade's ``whole_legs``."""
    paid, lacking = _totals(books, charges_of(present)), []
    stated = label_charges(books, report.legs, report.row.place_of_trade)
    for each in (*charges_of(stated), *report.row.added_charges):
        kind = _kind_of(books, each)
        if each.amount > paid[kind]:
            lacking.append(replace(each, amount=each.amount - paid[kind]))
        paid[kind] = max(0, paid[kind] - each.amount)
    return lacking


def _take_equal(
    books: Books, key: TradeKey, stated: LegRow, legs: list[LegRow], tolerance: int, *, is_exact: bool = False
) -> LegRow | None:
    """Remove and return the first leg that a stated one means.

    In a side, a firm's main account stands for any of its accounts. A report names its accounts exactly.
    """

    def means(named: bytes, account: bytes) -> bool:
        is_firm = not is_exact and named in key.firms
        return named == account or (is_firm and key.bit_of(books, named) == key.bit_of(books, account))

    if require_asset(books, stated.asset).kind is not AssetKind.MONEY:
        tolerance = 0
    for leg in legs:
        is_near = leg.asset == stated.asset and abs(leg.amount - stated.amount) <= tolerance
        if is_near and means(stated.giver, leg.giver) and means(stated.taker, leg.taker):
            legs.remove(leg)
            return leg
    return None


def _kind_of(books: Books, leg: LegRow) -> _ChargeKind:
    return firm_of(books, leg.giver), firm_of(books, leg.taker), AssetId(leg.asset)


def _totals(books: Books, charges: Iterable[LegRow]) -> Counter[_ChargeKind]:
    totals = Counter[_ChargeKind]()
    for each in charges:
        totals[_kind_of(books, each)] += each.amount
    return totals
