"""The trades as they were made, each firm's bookings of them, and the steps of a run."""

from typing import NamedTuple

from tests.market.sides.model import OTC, VENUE, SideId, Terms, signer_of

MARKET_TOLERANCE = 2
UNFUNDED = ("a/2", "b/2")
AUTHORISING = ("a", "a/1", "a/2", "b/1")
"""The accounts that have given the venue standing authority."""


class Booking(NamedTuple):
    """An entry in one firm's books. Its terms are those that the firm's system sends, without the other's account."""

    id: SideId
    terms: Terms
    interface: str
    tolerance: int | None = None
    is_sent_by_account: bool = False
    venue_reference: str = ""
    """The reference of a venue's trade, which a clerk can look up even if the system omits it."""

    @property
    def in_full(self):
        """The booking with its place of trade and its venue's reference."""
        stated = {"place": VENUE, "common_reference": self.venue_reference} if self.venue_reference else {"place": OTC}
        return self._replace(terms=self.terms._replace(**stated))

    @property
    def omits_venue(self):
        return bool(self.venue_reference) and self.terms.place != VENUE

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


def make_deal(number, terms, interfaces, *, tolerances=(None, None), omissions=((), ())):
    """``omissions`` has the fields of the terms that each firm's system leaves empty."""
    bookings, is_on_venue = [], terms.place == VENUE
    for firm, interface, tolerance, omitted in zip(terms.firms, interfaces, tolerances, omissions, strict=True):
        known = terms.with_account(terms.counterparty_of(firm))._replace(**dict.fromkeys(omitted, ""))
        booking = Booking(SideId(firm, f"{firm.upper()}-{number}"), known, interface, tolerance)
        bookings.append(booking._replace(venue_reference=terms.common_reference * is_on_venue))
    return Deal(terms, tuple(bookings), is_on_venue)


class Step(NamedTuple):
    """A method of ``Comparison``, and its arguments."""

    action: str
    arguments: tuple


def step(action, *arguments):
    return Step(action, arguments)
