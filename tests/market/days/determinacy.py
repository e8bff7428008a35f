"""Says which days have one right result, whatever the order of their messages.

Trades with equal terms are the hard case of matching, since a side without a reference fits any of them.
"""

from itertools import permutations

from tests.market.days.day import (
    CASHLESS,
    CLEARER,
    HOLDS,
    REQUESTS,
    REST_CANCELLED,
    RESTS,
    ROLES,
    SCARCE,
    TO_AGENT,
    WRONG_SIDE,
    other_role,
)


def is_determinate(day):
    """Return whether the day's instructions are consistent, and fix who gets what."""
    if sum(trade.security == SCARCE for trade in day.trades) > 1:
        return False
    return all(
        _is_consistent(trade)
        and _is_possible_route(trade)
        and _is_possible_incident(trade)
        and all(_is_possible_charge(trade, charge, day.is_closed) for charge in trade.charges)
        and all(_has_booked_the_block(block, trade) for block in day.blocks_before(trade))
        and all(_are_from_two_venues(trade, x) for x in day.trades if x != trade and x.reference == trade.reference)
        and _can_be_told_apart(day.equals_of(trade))
        for trade in day.trades
    )


def _is_consistent(trade):
    if trade.seller == trade.buyer or trade.buyer in CASHLESS:
        return False
    if not trade.venue and (len(trade.sides) < 2 or trade.is_reported_twice or trade.venue_number):
        return False
    if trade.allocations and (trade.is_cross or not trade.settlement_day):  # A block is allocated before it is due.
        return False
    if trade.is_cancelled and (trade.allocations or not trade.settlement_day):
        return False
    for side in trade.sides.values():
        if side.books_allocations and not (trade.allocations and trade.venue and side.has_reference):
            return False
    accounts = [(trade.payer_of(charge), trade.payee_of(charge)) for charge in trade.charges]
    return len(set(accounts)) == len(accounts)


def _is_possible_route(trade):
    if not trade.route:
        return True
    if trade.is_free_of_payment:
        return False
    if trade.is_guaranteed and trade.incident in (*HOLDS, *RESTS):
        return False  # The books do not say what a central counterparty owes a third party if the seller fails.
    if trade.route == TO_AGENT:
        return True
    # The third payer has authorised the venue, so the report must be the trade.
    if not trade.venue or not all(side.has_place and side.has_reference for side in trade.sides.values()):
        return False
    return not (trade.allocations or trade.parts or trade.rounding or trade.is_cancelled or trade.quantity % 2)


def _is_possible_incident(trade):
    if not (trade.incident in RESTS) == (trade.security == SCARCE) == (0 < sum(trade.parts) < trade.quantity):
        return False
    if not trade.incident:
        return True
    side = trade.sides.get(trade.actor)
    if trade.is_cancelled or not trade.is_funded:
        return False
    if trade.incident == WRONG_SIDE:
        return bool(side) and not side.books_allocations and not trade.is_free_of_payment
    if trade.allocations:
        return False
    if trade.incident in REQUESTS:
        return bool(trade.settlement_day) and trade.route in ("", TO_AGENT)
    if trade.is_guaranteed and any(charge.paid_by for charge in trade.charges):
        return False  # Nothing says with which novated side a clearing firm pays.
    if trade.incident in RESTS:
        needs_the_central = trade.is_guaranteed and (trade.incident == REST_CANCELLED or len(trade.parts) > 1)
        return not (trade.settlement_day or needs_the_central)
    # A side in doubt cannot be held, and a report that settles at once does not wait for a hold.
    settles_at_once = trade.venue and trade.market in ("REAL", "CASH") and not trade.settlement_day
    return bool(side) and side.has_place and not settles_at_once


def _is_possible_charge(trade, charge, is_closed):
    """A charge needs its payer's consent: its own side, or its authority to the venue that reports the charge."""
    stating, account = set(charge.stated_by) - {"report"}, trade.account(charge.payer)
    if any(role not in trade.sides or trade.sides[role].books_allocations for role in stating):
        return False
    if not trade.venue and ("report" in charge.stated_by or charge.payee == "venue"):
        return False
    if charge.payee == "broker" and (charge.paid_by or len(stating) > 1):
        return False
    if charge.payee == "broker" or charge.paid_by == "member":
        # Money between a broker and its customer is price if the two trade with each other.
        if "/" not in account or (trade.is_cross and "/" not in trade.account(other_role(charge.payer))):
            return False
    if stating and (charge.paid_by == CLEARER or (charge.paid_by and trade.is_cross)):
        return False  # The side's sender is not the payer's firm.
    if trade.payer_of(charge) in CASHLESS and (trade.is_free_of_payment or trade.route == TO_AGENT):
        return False  # The seller has no proceeds.
    if stating - {charge.payer}:
        return not is_closed and charge.payer in stating and (not trade.venue or "report" in charge.stated_by)
    return True


def _has_booked_the_block(block, trade):
    """A trade that equals an allocation is told from it because both firms have booked the block."""
    sides = block.sale, block.purchase
    has_booked = all(side and side.has_place and not side.books_allocations for side in sides)
    return has_booked and not (trade.allocations or trade.is_cancelled)


def _are_from_two_venues(one, other):
    """A side with a reference that two venues use must name its venue, unless its terms tell the trades apart."""
    if one.venue == other.venue or not (one.venue and other.venue) or one.allocations:
        return False
    is_placed = all(side.has_place for side in one.sides.values())
    return is_placed or not (one.terms == other.terms or one.incident or other.incident or one.is_cancelled)


def _can_be_told_apart(equals):
    """Sides without references may take each other's counterparts. That must make no difference."""
    if len(equals) == 1:
        return True
    if any(trade.allocations or trade.is_cancelled or not trade.is_funded for trade in equals):
        return False
    if not _is_uniform(trade.route for trade in equals):
        return False
    sides = [side for trade in equals for side in trade.sides.values()]
    if all(side.has_reference for side in sides):
        return True
    are_placed = all(side.has_place for side in sides)
    if incidents := [trade for trade in equals if trade.incident]:
        if not (are_placed and len(incidents) == 1 and _holds_any_equal_trade(incidents[0], equals)):
            return False
    on_venue, otc = [each for each in equals if each.venue], [each for each in equals if not each.venue]
    for trades in on_venue, otc:
        # A side that names the venue takes a trade in its own account, and its commission comes with it.
        ignored = "broker" if are_placed and trades is on_venue else ""
        if not _is_uniform((tuple(x for x in each.charges if not _is_own(x, ignored)), each.market) for each in trades):
            return False
        if not all(_is_uniform(_details(trade, role) for trade in trades) for role in ROLES):
            return False
    return not can_cross(equals) or _are_interchangeable(on_venue, otc)


def _is_own(charge, payee):
    return charge.payee == payee and charge.stated_by == (charge.payer,)


def _holds_any_equal_trade(held, equals):
    """A held side stops whichever trade it takes, so the other firm's business must be the same in all of them."""
    other = other_role(held.actor)
    businesses = ((x.account(other), tuple(charge for charge in x.charges if charge.payer == other)) for x in equals)
    return held.incident in HOLDS and _is_uniform(businesses)


def _details(trade, role):
    """A firm's sides of equal trades must give the same details, or a vague one could strand a precise one."""
    if (side := trade.sides.get(role)) is None:
        return None
    names_venue = bool(trade.venue) and side.has_place
    names_customer = side.names_client and "/" in trade.account(other_role(role))
    return side.has_reference, names_venue, names_customer


def can_cross(equals):
    """Return whether a side of a venue's trade can pair with a side of another trade, before the report has come."""
    for one, other in permutations(equals, 2):
        halves = (one, one.sale), (other, other.purchase)
        if (one.venue or other.venue) and all(side and not (trade.venue and side.has_place) for trade, side in halves):
            if not (one.sale.has_reference and other.purchase.has_reference):
                return True
    return False


def _are_interchangeable(on_venue, otc):
    """A pair binds both firms, so the trades that it could stand for must be alike in everything."""
    trades = on_venue + otc
    if not _is_uniform((each.seller, each.buyer, each.market) for each in trades):
        return False
    if not _is_uniform(each.venue for each in on_venue):
        return False
    if not otc:
        return True
    sides = [side for trade in trades for side in (trade.sale, trade.purchase)]
    is_anonymous = all(side and not side.has_reference for side in sides)
    is_unplaced = is_anonymous and not any(trade.sale.has_place or trade.purchase.has_place for trade in on_venue)
    return is_unplaced and all(charge.stated_by == ("report",) for trade in trades for charge in trade.charges)


def _is_uniform(values):
    return len(set(values)) <= 1
