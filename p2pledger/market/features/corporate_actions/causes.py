"""The business causes of coupons, dividends, redemptions and reorganisations."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.corporate_actions.positions import Booking
from p2pledger.market.features.corporate_actions.reorganisation_rows import Election
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    INCOME_CAUSES,
    ExecutedBlock,
    Explanation,
    action_text,
)
from p2pledger.market.rule import require_asset
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.prices import price_text


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    record, identifier = movement.purpose or (None, movement.spot.reference)
    if isinstance(record, Booking):
        if block.memo.get(Booking, (None,))[0] is not movement:  # Both of its accounts get the same words.
            block.memo[Booking] = movement, _booked(block, movement, record)
        explanation: Explanation = block.memo[Booking][1]
        return explanation
    action = block.row(ActionRow, ActionRow.key(identifier))
    assert action is not None
    if isinstance(record, Election):
        cause = BusinessCause.ELECTION_RELEASE if movement.cause is Cause.RETURN else BusinessCause.ELECTION_RESERVATION
    elif movement.target_spot.bucket is Bucket.PAID_IN:
        cause = BusinessCause.INCOME_FUNDING
    else:
        cause = BusinessCause.INCOME_REFUND if movement.cause is Cause.RETURN else INCOME_CAUSES[action.terms.kind]
    issuer = action.terms.by if movement.target is None else None
    return Explanation(cause, "", action_text(action), identifier, issuer)


def _booked(block: ExecutedBlock, movement: Movement, booking: Booking) -> Explanation:
    """Explain a reorganisation's movement with old units, new units, fraction and price, so that a holder can check the
    cash in lieu.
    """
    terms, credit = booking.terms, booking.credit
    if (key := (Booking, terms.by, terms.salt)) not in block.memo:  # A block has hundreds of one action.
        kind = BusinessCause[terms.kind.name]
        title = f"{kind.replace('_', ' ')} of {asset_text(terms.asset)}"
        block.memo[key] = terms.id, kind, title, require_asset(block.after, terms.asset).decimals
    identifier, cause, title, decimals = block.memo[key]
    old, new = (amount_text(each, decimals) for each in (booking.old, booking.new))
    text = f"{title}: {old}"
    text += f" units became {new}" if booking.new not in (0, booking.old) else " units"
    if credit is not None and credit.fraction_of:
        outturn, cause = credit.fraction_of, BusinessCause.CASH_IN_LIEU
        fraction = credit.fraction / 10 ** require_asset(block.after, outturn.asset).decimals
        unit = "a unit" if outturn.asset == terms.asset else asset_text(outturn.asset)
        text += f"; {fraction} of {unit} at {price_text(outturn.fraction_price)}"
    has_two_sides = movement.source is not None and movement.target is not None
    return Explanation(cause, "", text, identifier, None if has_two_sides else terms.by)


CAUSES: Final = MovementCauses(explain, (ActionRow, Booking, Election))
