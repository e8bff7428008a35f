"""Offerings in a reorganisation of their security.

An offering that is not allotted yet makes it lapse: its investors have signed for the old units, and the issuer
controls both. A funded campaign holds stakes in money, so only the lead investor's lock has to follow.
"""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.reorganisations import Change
from p2pledger.ledger.market.feature import Follower, Stage
from p2pledger.ledger.market.features.offerings.campaigns import note_locked
from p2pledger.ledger.market.features.offerings.rows import OfferingOf, campaign_of, lead_spot_of, require_offering
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.primitives.reasons import Reason


def _require_allotted(books: Books, place: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    if change.is_mandatory and require_offering(books, key[17:49]).status.holds_securities:
        raise Refused(Reason.OFFERING_OPEN, rule=f"offering {key[17:49].hex()[:16]}")


def _lock_outturns(books: Books, place: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    identifier = key[17:49]
    if (campaign := campaign_of(books, identifier)) is not None and campaign.lead_account:
        for asset in change.in_spot(books, campaign.lead_account, lead_spot_of(identifier)):
            note_locked(books, identifier, asset, True)


FOLLOWERS: Final = (
    Follower(OfferingOf, Stage.CHECK, _require_allotted, OfferingOf.prefix),
    Follower(OfferingOf, Stage.FOLLOW, _lock_outturns, OfferingOf.prefix),
)
