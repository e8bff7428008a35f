"""Offerings in a reorganisation of their security.

Investors have signed for the old units, so an offering that is not allotted yet is cancelled, like a resting order. It
must not stop the reorganisation: a founder could then block a drag-along by offering one share. An allotment that is
under way finishes first. A funded campaign holds stakes in money, so only the lead investor's lock has to follow.

An investor that returns its securities returns their outturns (``repayment.py``), those of its own elections included.
A tender is a sale, and changes nothing: otherwise an investor could tender to a friend for nothing, and be repaid.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change, chained_history
from p2pledger.market.feature import Busy, ElectionFollower, Follower, Stage
from p2pledger.market.features.offerings.campaigns import note_locked
from p2pledger.market.features.offerings.repayment import outturns_of, with_claim
from p2pledger.market.features.offerings.rows import (
    Allotting,
    Electing,
    OfferingOf,
    Participant,
    Proceeds,
    Status,
    campaign_of,
    lead_spot_of,
    put_subscription,
    require_offering,
    subscription_of,
    wind_up,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import ReorganisationKind

_CAMPAIGNS_PER_RUN: Final = 8


def _is_allotting(books: Books, asset: bytes) -> bool:
    return any(books.rows(Allotting, Allotting.prefix(asset)))


def _cancel(books: Books, block: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    offering = require_offering(books, key[17:49])
    if offering.status.holds_securities:
        wind_up(books, block, key[17:49], offering, Status.CANCELLED, "the security is reorganised")


def _lock_outturns(books: Books, block: BlockContext, change: Change, key: bytes, row: OfferingOf) -> None:
    identifier = key[17:49]
    if (campaign := campaign_of(books, identifier)) is not None and campaign.lead_account:
        for asset in change.in_spot(books, campaign.lead_account, lead_spot_of(identifier)):
            note_locked(books, identifier, asset, True)


def _follow_election(books: Books, block: BlockContext, change: Change, account: bytes, units: int) -> bool:
    """Update the securities that an investor may have to return to campaigns, after its election of ``units``.

    Each call handles one page of the investor's campaigns.

    The campaigns claim the investor's other units first, and the elected units only for the remainder. Return whether
    more campaigns may follow.
    """
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) or change.terms.kind is ReorganisationKind.TENDER:
        return False
    if change.terms.price:  # The investor has paid for these outturns, and its rights lapse.
        return False
    progress = books.row(Electing, Electing.key(change.id))
    after, claimed = (progress.after, progress.claimed) if progress else (None, 0)
    page = [key for key, _ in islice(books.rows(Participant, Participant.prefix(account), after), _CAMPAIGNS_PER_RUN)]
    kept = books.holding(change.asset, account).total - units if page else 0
    for key in page:
        elected = range(max(kept, claimed) - claimed, kept + units - claimed)
        claimed = min(claimed + _follow_stake(books, change, key[33:65], account, elected), U64_MAX)
    has_more = len(page) == _CAMPAIGNS_PER_RUN
    if has_more or progress:
        books.put(Electing, Electing.key(change.id), Electing(page[-1], claimed) if has_more else None)
    return has_more


def _follow_stake(books: Books, change: Change, identifier: bytes, account: bytes, elected: range) -> int:
    """Replace the elected units that one campaign could claim back from an investor by their outturns.

    Return all units of the old asset that the campaign could claim.
    """
    campaign, found = campaign_of(books, identifier), subscription_of(books, identifier, account)
    if campaign is None or found is None or found[1].account != account or not found[1].stake:
        return 0
    row, (number, stake) = require_offering(books, identifier), found
    allotted = (stake if stake.withheld else with_claim(row, campaign, stake, 0)).unreturned
    due = outturns_of(books, row, stake, allotted)
    claimed = due[change.asset]
    if (units := min(claimed, elected.stop) - elected.start) > 0:
        due[change.asset] -= units
        due.update(change.outturn(units))
        proceeds = [Proceeds(asset, min(due[asset], U64_MAX), _changed_ms(books, asset)) for asset in +due]
        put_subscription(books, identifier, number, replace(stake, elected_for=allotted, proceeds=tuple(proceeds)))
    return claimed


def _changed_ms(books: Books, asset: bytes) -> int:
    """Return the time of an asset's last completed reorganisation, whose units are the present ones; 0 without one."""
    return int.from_bytes(next(chained_history(books, asset), b"")[17:25], "big")


FOLLOWERS: Final = (
    Busy(_is_allotting),
    ElectionFollower(_follow_election),
    Follower(OfferingOf, Stage.CANCEL, _cancel, OfferingOf.prefix),
    Follower(OfferingOf, Stage.FOLLOW, _lock_outturns, OfferingOf.prefix),
)
