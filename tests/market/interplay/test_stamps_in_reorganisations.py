"""A split voids each draft file that states a quantity or a price of the old units."""

import pytest

from p2pledger.primitives.chain.transactions import Issue, Lock, Redeem
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.trading import TimeInForce
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import agreed, forward, option
from tests.market.features.corporate_actions.reorganising import outturn, reorganise, terms_of
from tests.market.features.corporate_actions.servicing import coupon, market
from tests.market.features.drafts.drafts import stamped
from tests.market.features.escrow.escrows import opening
from tests.market.features.exchange.venue import ask, listed
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at, offer

ALICE = account("alice")
LATER_MS = at(TODAY + 9)


def call_on(code):
    underlying = [{"object": {"marketObjectCode": code}, "referenceType": "MOC", "referenceRole": "UDL"}]
    terms = option(contractStructure=underlying, purchaseDate=None, priceAtPurchaseDate=None)
    return agreed(publishers=("auditor",), **terms)


DRAFTS = {
    "issue": (Issue(BOND, ALICE, 10), "issuer"),
    "redemption": (Redeem(BOND, ALICE, 10), "alice issuer"),
    "lock": (Lock(ALICE, BOND, 10, account("bob")), "alice"),
    "offer": (offer(expires_ms=LATER_MS), "alice"),
    "offer to buy": (offer(gives=CASH, gives_amount=100, takes=BOND, takes_amount=1, expires_ms=LATER_MS), "alice"),
    "order": (ask("alice", 10, 100, time_in_force=TimeInForce.GTC), "alice"),
    "escrow": (opening(10, after_ms=1, expires_ms=LATER_MS), "alice"),
    "coupon": (coupon(record_day=TODAY + 5, payment_day=TODAY + 7), "issuer csdc"),
    "forward": (agreed(**forward()), "alice bob"),
    "option": (call_on(asset_text(BOND)), "alice bob"),
    "option on a pair": (call_on(f"{asset_text(BOND)}/{asset_text(CASH)}"), "alice bob"),
    "link": (AgreeLink(b"CSDC", b"CCDC", BOND[:12], 500), "csdc ccdc"),
    "least part": (AllowPartial(ALICE, True, b"", BOND, 40), "alice"),
    "freeze": (by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=10), "regulator court"),
}


@pytest.mark.quick_cases("option", "order")
@pytest.mark.parametrize("name", DRAFTS)
def test_a_split_voids_an_earlier_draft_and_no_later_one(name):
    world, (operation, signers) = listed(market()), DRAFTS[name]
    earlier = stamped(world, operation)
    reorganise(world, terms_of(ReorganisationKind.SPLIT, outturn(BOND, 2), asset=BOND))
    world.refuse("draft_ended", earlier, *signers.split())
    world.do(stamped(world, operation), *signers.split())


def test_a_split_does_not_void_a_drafted_freeze_of_a_whole_account():
    """The order names no asset and no quantity. The court signs it on the morning after a split."""
    world = market()
    freeze = stamped(world, by_authority(power=Power.FREEZE, account=ALICE, catches_later=True))
    reorganise(world, terms_of(ReorganisationKind.SPLIT, outturn(BOND, 2), asset=BOND))
    world.do(freeze, "regulator", "court")
