"""Offerings in a reorganisation of their security.

Investors have signed for the old units, so an offering that is not allotted yet is cancelled, like a resting order. It
must not stop the reorganisation: a founder could then block a drag-along by offering one share. An allotment that is
under way finishes first. A funded campaign holds stakes in money, so only the lead investor's lock has to follow.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Busy, Follower, Stage
from p2pledger.market.features.offerings.campaigns import note_locked
from p2pledger.market.features.offerings.rows import (
    Allotting,
    OfferingOf,
    Status,
    campaign_of,
    lead_spot_of,
    require_offering,
    wind_up,
)


def _is_allotting(books: Books, asset: bytes) -> bool:
    return any(books.rows(Allotting, Allotting.prefix(asset)))


def _cancel(books: Books, place: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    offering = require_offering(books, key[17:49])
    if offering.status.holds_securities:
        wind_up(books, place, key[17:49], offering, Status.CANCELLED, "the security is reorganised")


def _lock_outturns(books: Books, place: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    identifier = key[17:49]
    if (campaign := campaign_of(books, identifier)) is not None and campaign.lead_account:
        for asset in change.in_spot(books, campaign.lead_account, lead_spot_of(identifier)):
            note_locked(books, identifier, asset, True)


FOLLOWERS: Final = (
    Busy(_is_allotting),
    Follower(OfferingOf, Stage.CANCEL, _cancel, OfferingOf.prefix),
    Follower(OfferingOf, Stage.FOLLOW, _lock_outturns, OfferingOf.prefix),
)
