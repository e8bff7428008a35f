"""A clerk decides from her firm's books, its task list, and the instructions that these two name."""

from tests.market.sides.books import MARKET_TOLERANCE, step
from tests.market.sides.model import VENUE, Status


def clerk_steps(firm, bookings, seen):
    """Yield the steps that a firm's clerk could take next. ``seen`` has the product's views, never the model's."""
    books = {booking.id.own_reference: booking for booking in bookings if booking.id.firm == firm}
    sides = {name: seen.sides[name] for name in books if name in seen.sides}
    for _, kind, subject in (task for task in seen.tasks if task[0] == firm):
        booked = [books[name] for name, side in sides.items() if side.trade == subject and not side.terms]
        if kind == "answer":
            yield from _answer(firm, books, sides, subject, seen.sides[subject].terms)
        elif kind == "correct":
            side = sides[subject]
            awaits_report = side.status is Status.WAITING and side.terms.place == VENUE
            # Sending the same terms again cannot help such a side, as when another booking has taken its trade.
            is_stuck = awaits_report or side.status is Status.CONFLICTING
            if not is_stuck or side.terms != books[subject].in_full.terms:
                yield step("correct", books[subject].in_full)
        elif kind == "decide":
            (name,) = (name for name, booking in books.items() if booking.venue_reference == subject)
            is_paired = name in sides and not sides[name].terms and "+" in sides[name].trade
            yield step("cancel_trade" if is_paired else "declare_separate", firm, subject)
        elif kind == "cancel" and subject in books:
            yield step("cancel", books[subject])
        elif kind == "release" and subject in books:
            yield step("hold", books[subject], False)
        elif kind == "release" and booked and sides[booked[0].id.own_reference].status is Status.MATCHED:
            yield step("hold", booked[0], False)
        elif kind == "release":
            yield step("hold_trade", firm, subject, False)
        elif kind == "affirm" and booked:
            yield step("affirm_delivery", firm, subject)
        elif kind == "affirm":
            for name, booking in books.items():
                if booking.venue_reference == subject and name not in sides:
                    yield step("affirm_trade", booking, subject)
                elif booking.venue_reference == subject:
                    yield step("affirm_delivery", firm, subject)
    for name, booking in books.items():
        if name not in sides:
            yield step("enter", booking)
        elif _waits_in_vain(sides[name], booking):
            yield step("correct", booking.in_full)


def _waits_in_vain(side, booking):
    """A side that waits for a venue's report gives nobody a task, so its own clerk checks it against her books."""
    return side.status is Status.WAITING and side.terms.place == VENUE and side.terms != booking.in_full.terms


def _answer(firm, books, sides, subject, terms):
    """Affirm a side with an open booking of its terms. Reject it if the books have none."""
    found = [name for name, booking in books.items() if is_same_trade(booking.terms, terms)]
    found = [name for name in found if name not in sides or sides[name].terms]
    if not found:
        yield step("reject", firm, subject)
    for name in found:
        side = sides.get(name)
        if VENUE in (books[name].terms.place, side and side.terms.place):
            continue  # It is linked when the report comes.
        if side and _has_lasting_error(side, books[name]):
            yield step("correct", books[name])
        else:
            yield step("affirm", books[name], subject)


def is_same_trade(ours, theirs):
    return (
        ours.mandatory_fields == theirs.mandatory_fields
        and ours.common_reference == theirs.common_reference
        and abs(ours.cash - theirs.cash) <= MARKET_TOLERANCE
    )


def _has_lasting_error(side, booking):
    """Affirming would keep a wrong own account or common reference."""
    stated = side.terms.account_of(booking.id.firm), side.terms.common_reference
    return stated != (booking.account, booking.terms.common_reference)
