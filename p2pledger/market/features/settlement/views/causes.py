"""The business causes of instructions, venue positions, penalties and market claims."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.corporate_actions import ActionRow, MarketClaim
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.legs.charges import in_settlement_order, principal_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    has_defined_price,
    legs_of,
    price_height,
)
from p2pledger.market.features.settlement.views.firm_sides import former_reference, own_trade_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import Delivery, ExecutedBlock, Explanation, LegCauses, action_text, delivery_of
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text

_FEE: Final = BusinessCause.FEE, BusinessCause.FEE


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.purpose is not None:
        record, identifier = movement.purpose
        if isinstance(record, Penalty):
            kind = "late matching" if record.matched_ms else "fail"
            detail = f"{kind} in {asset_text(record.asset)} on {day_text(record.day)}"
            reference, _ = _references(block, identifier, account)
            return Explanation(BusinessCause.PENALTY, reference, detail, identifier)
        action = block.row(ActionRow, ActionRow.key(identifier))
        return Explanation(BusinessCause.MARKET_CLAIM, "", action_text(action), identifier)
    identifier, is_reserved = movement.spot.reference, bool(movement.target_spot.reference)
    if movement.spot.bucket is Bucket.COMMITTED:
        position = block.row(Position, Position.key(identifier))
        cause = BusinessCause.VENUE_RESERVATION if is_reserved else BusinessCause.VENUE_RELEASE
        return Explanation(cause, counterparty=position.venue if position else b"")
    if (terms := block.memo.get(identifier)) is None:
        terms = block.memo[identifier] = _Terms(block, identifier)
    if account not in terms.references:
        whole = block.notes[identifier].identifier if identifier in block.notes else identifier
        terms.references[account] = _references(block, whole, account)
    reference, detail = terms.references[account]
    if is_reserved or movement.cause is Cause.RETURN:
        cause = BusinessCause.SETTLEMENT_RESERVATION if is_reserved else BusinessCause.SETTLEMENT_RELEASE
        return Explanation(cause, reference, detail, identifier, terms.receivers.get((account, movement.asset), b""))
    return Explanation(terms.take_cause(movement, account), reference, detail, identifier)


class _Terms:
    """The business causes of an instruction's legs.

    ``receivers`` maps (deliverer, asset) to the receiver, or to b"" if there are several. Receivers of fees count only
    if there are no others.
    """

    __slots__ = ("_pending", "_prices", "receivers", "references")

    def __init__(self, block: ExecutedBlock, identifier: bytes) -> None:
        legs = _legs_with_causes(block, identifier)
        row = block.after.row(InstructionRow, identifier)
        added = [(Delivery(x.giver, x.taker, x.asset), _FEE) for x in (row.added_charges if row else ())]
        self._prices: dict[Delivery, list[int]] = {}
        """The amounts of the principal legs, if some legs have the same accounts and asset."""
        if len(dict(legs + added)) < len(legs + added) and row and has_defined_price(block.after, row):
            stored = legs_of(block.after, identifier)
            for each in principal_legs(stored):
                self._prices.setdefault(Delivery(each.giver, each.taker, each.asset), []).append(each.amount)
            legs = [legs[at] for at, _ in in_settlement_order(stored)]
        legs += added
        self.references: dict[bytes, tuple[str, str]] = {}
        self._pending: dict[tuple[Delivery, bool], list[BusinessCause]] = {}
        for leg, causes in reversed(legs):
            for is_receiver in (False, True):
                self._pending.setdefault((leg, is_receiver), []).append(causes[is_receiver])
        self.receivers: dict[tuple[bytes, bytes], bytes] = {}
        for is_fee in (True, False):
            found: dict[tuple[bytes, bytes], bytes] = {}
            for leg, (cause, _) in legs:
                if (cause is BusinessCause.FEE) is is_fee:
                    key = leg.giver, leg.asset
                    found[key] = leg.taker if found.get(key, leg.taker) == leg.taker else b""
            self.receivers |= found

    def take_cause(self, movement: Movement, account: bytes) -> BusinessCause:
        """Return the cause of the next leg that fits a movement.

        Legs move in order, and that order may be all that distinguishes a side's price from its fee. A netted price
        does not move at all, so another amount between its accounts is a charge.
        """
        delivery = delivery_of(movement)
        pending = self._pending[delivery, account != movement.source]
        is_charge = delivery in self._prices and movement.amount not in self._prices[delivery]
        return BusinessCause.FEE if is_charge and BusinessCause.FEE in pending else pending.pop()


def _legs_with_causes(block: ExecutedBlock, identifier: bytes) -> list[tuple[Delivery, LegCauses]]:
    """Classify an instruction's legs. A part or a novated side lacks legs or parties, so its original decides."""
    row = block.after.row(InstructionRow, identifier)
    assert row is not None, "a block never retires an instruction that it changes, nor its original"
    stored = legs_of(block.after, identifier)
    legs = tuple([Delivery(leg.giver, leg.taker, leg.asset) for leg in stored])
    charges = tuple([at for at, leg in enumerate(stored) if leg.is_charge])
    has_labels = bool(charges) or has_defined_price(block.after, row)
    own = block.causes_of(legs, row.by if row.origin is Origin.VENUE else b"", charges if has_labels else None)
    original = block.notes.get(identifier) or (block.original(identifier) if row.counterparty else None)
    if original is None or row.transformed_ms:
        fees = [at for at in charges if BusinessCause.INTERNAL_TRANSFER not in own[legs[at]]]
        return [(leg, _FEE if at in fees else own[leg]) for at, leg in enumerate(legs)]
    inherited = [causes for _, causes in _legs_with_causes(block, original.identifier)]
    return [  # A leg within one party is no longer internal once it passes through a central counterparty.
        (leg, own[leg] if BusinessCause.INTERNAL_TRANSFER in inherited[at] else inherited[at])
        for leg, at in zip(legs, original.positions, strict=True)
    ]


def _references(block: ExecutedBlock, identifier: bytes, account: bytes) -> tuple[str, str]:
    """Return the reference by which an account's firm knows a trade, and a detail with the common one if it differs."""
    books = block.after if block.after.row(InstructionRow, identifier) else block.before
    if (row := books.row(InstructionRow, identifier)) is None:
        return "", ""
    if not price_height(block.after):
        return former_reference(books, row, account, block.party), ""
    trade = own_trade_in(books, identifier, account)
    common = trade.common_reference
    if common and row.reference.startswith(f"{common}/"):  # An allocation has a common reference of its own.
        common = row.reference
    return trade.own_reference, f"trade {common}" if common not in ("", trade.own_reference) else ""


CAUSES: Final = MovementCauses(explain, (Penalty, MarketClaim))
