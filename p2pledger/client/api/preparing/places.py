"""Reads the place of trade that a file or a message states (docs/reference/matching-rules.md#place-of-trade).

    the text is                                                          the side names
    the name, LEI, account or mapped code of a venue of the security     that venue
    XOFF, XXXX or OTC                                                    no venue (``otc``)
    anything else                                                        no place

An unknown code is never read as OTC, because it may be the market identifier code of a venue on the ledger. Without a
place, the ledger still holds back a side that equals a venue's trade. A venue that is not enabled for the security
counts as unknown, since a side would wait for a report that it cannot send.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.responses.matching import PlaceOfTrade, VenueName
    from p2pledger.primitives.schema.schemas import Operation

OTC: Final = "OTC"
_NO_VENUE: Final = frozenset({"xoff", "xxxx", "otc"})
"""The codes of ISO 10383 for a trade outside any market, in a listed and an unlisted instrument, and the usual word."""


class StatedPlace(NamedTuple):
    """The fields ``venue`` and ``otc`` of a side."""

    venue: bytes = b""
    otc: bool = False

    @property
    def is_stated(self) -> bool:
        return bool(self.venue) or self.otc


def read_place(texts: Iterable[str], venues: Sequence[VenueName], codes: Mapping[str, str]) -> StatedPlace:
    """Return the place that these texts name; no place if none of them is known, or if they contradict each other.

    ``codes`` maps market identifier codes to the names of venues. Letter case is ignored.
    """
    names = {code.casefold(): name.casefold() for code, name in codes.items()}
    places: set[StatedPlace] = set()
    for text in filter(None, map(str.casefold, texts)):
        name = names.get(text, text)
        named = [each for each in venues if name in (each.name.casefold(), each.lei.casefold(), each.account.hex())]
        places.update(StatedPlace(each.account) for each in named if name)
        if name in _NO_VENUE:
            places.add(StatedPlace(otc=True))
    return places.pop() if len(places) == 1 else StatedPlace()


async def fetch_venues(client: Queries, security: bytes) -> tuple[VenueName, ...]:
    """Return the venues that are enabled for a security."""
    from p2pledger.primitives.responses.matching import VenueNames

    return (await client.view(VenueNames, "venue_names", security)).statement.lines


def require_one_place(operation: Operation) -> None:
    """Raise InvalidInput for a side with two places."""
    if getattr(operation, "venue", b"") and getattr(operation, "otc", False):
        why = "a trade is made at a venue or over the counter"
        raise InvalidInput("the fields venue and otc exclude each other", why=why, hint="Give one", code="usage")


async def fetch_place_of_trade(client: Queries, identifier: bytes) -> PlaceOfTrade:
    """Return an instruction's place of trade; no place if the node lacks or hides the instruction."""
    from p2pledger.primitives.responses.matching import NO_PLACE

    try:
        return (await client.place_of_trade(identifier)).statement
    except RequestFailed as error:
        if error.code not in ("unknown_instruction", "retired", "not_entitled"):
            raise
        return NO_PLACE


def place_text(place: PlaceOfTrade) -> str:
    """Return a place of trade with its status, such as ``VENUE-A, whose report is awaited``; empty if it has none."""
    trade = f"trade {place.trade.hex()[:16]}" if place.trade else "a trade that has ended"
    status = {
        "awaits_report": "whose report is awaited",
        "in_doubt": f"in doubt: it may be {trade}",
        "linked_to_pair": f"linked to the firms' {trade}",
    }
    return ", ".join(filter(None, (place.name or OTC * place.otc, status.get(place.status))))
