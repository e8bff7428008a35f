"""A market with every kind of resting business in ``SHARE``, in quantities whose fractions add up when it ends."""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.engine.ledger.tables import Holding, Lock
from p2pledger.market.conditions.postings import PostingRow
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.chain import transactions
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.board import PostIndication
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instructions import AuthoriseVenue, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.trading import Side
from tests.market.features.corporate_actions.open_trades import BOOK, order
from tests.market.features.corporate_actions.reorganising import MANDATORY, VOLUNTARY, announce, with_outturns
from tests.market.features.offerings import raising
from tests.market.market_world import CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, at, instruct, leg, offer, salt

ALICE, BOB, CAROL, SSE, CSDC = map(account, ("alice", "bob", "carol", "sse", "csdc"))
KINDS = MANDATORY | VOLUNTARY
_LATER_MS = at(TODAY + 9)


@cache
def _resting(rules_version):
    world = with_outturns(founded(rules_version=rules_version))
    authorities = [AuthoriseVenue(each, SSE, True) for each in (ALICE, BOB, CAROL)]
    world.do([SetVenue(CSDC, SHARE, SSE, True), *authorities, BOOK], "sse", "csdc", "alice", "bob", "carol")
    raising.opened(world, raising.offering(world, 11, closes_ms=_LATER_MS), bob=4)
    sale = [leg("carol", "bob", SHARE, 20), leg("bob", "carol", CASH, 600)]
    business = [
        offer("alice", gives=SHARE, gives_amount=5, takes_amount=900, expires_ms=_LATER_MS),
        order("alice", Side.SELL, 4, 40),
        order("bob", Side.BUY, 3, 20),
        PostIndication(BOB, salt(), Side.BUY, SHARE, 9, CASH, world.now_ms + 5 * DAY_MS),
        transactions.Lock(ALICE, SHARE, 6, CAROL),
        CommitUnits(CAROL, SSE, SHARE, 33),
        instruct("sse", sale, origin=Origin.VENUE, settle_day=TODAY + 8),
    ]
    world.do(business, "alice", "bob", "carol", "sse")
    return world


def resting(rules_version=NEWEST_RULES):
    return copy(_resting(rules_version))


def announced(world, kind, **changes):
    """Announce a kind of reorganisation for today. Alice and Carol elect, if it has elections."""
    terms = announce(world, replace(KINDS[kind], **changes))
    if terms.is_elective:
        world.do([Elect(ALICE, terms.id, SHARE, 290), Elect(CAROL, terms.id, SHARE, 311)], "alice", "carol")
    return terms


def business_of(world):
    """Return all positions and all resting business."""
    kinds = Holding, Lock, Encumbrance, OfferRow, PostingRow, OfferingRow, CommitmentRow, LegRow
    return {kind.__name__: dict(world.books.rows(kind)) for kind in kinds}
