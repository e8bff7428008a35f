"""The trades as they were made, each firm's bookings of them, and the steps of a run."""

from typing import NamedTuple

from tests.market.sides.model import SideId, Terms, signer_of

MARKET_TOLERANCE = 2
UNFUNDED = ("a/2", "b/2")
AUTHORISING = ("a", "a/1", "a/2", "b/1")
"""The accounts that have given the venue standing authority."""


class Booking(NamedTuple):
    """An entry in one firm's books. Its terms lack the other firm's account."""

    id: SideId
    terms: Terms
    interface: str
    tolerance: int | None = None
    is_sent_by_account: bool = False

    @property
    def account(self):
        return self.terms.account_of(self.id.firm)

    @property
    def sender(self):
        if self.is_sent_by_account or self.interface in ("fix", "iso"):
            return self.account
        return signer_of(self.account) if self.interface == "import" else self.id.firm


class Deal(NamedTuple):
    """A trade as it was made. No clerk sees it."""

    terms: Terms
    bookings: tuple[Booking, ...]
    is_on_venue: bool


def make_deal(number, terms, interfaces, *, is_on_venue=False, tolerances=(None, None)):
    bookings = []
    for firm, interface, tolerance in zip(terms.firms, interfaces, tolerances, strict=True):
        known = terms.with_account(terms.counterparty_of(firm))
        bookings.append(Booking(SideId(firm, f"{firm.upper()}-{number}"), known, interface, tolerance))
    return Deal(terms, tuple(bookings), is_on_venue)


class Step(NamedTuple):
    """A method of ``Comparison``, and its arguments."""

    action: str
    arguments: tuple


def step(action, *arguments):
    return Step(action, arguments)
