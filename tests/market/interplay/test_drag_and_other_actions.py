"""A drag-along withdraws the later actions in its share only when it is sure to complete."""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rules import MAX_INVOLVED
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.restrictions import ConsentToDrag
from tests.market.features.corporate_actions.reorganising import Kind, announce, carry_out, outturn, terms_of
from tests.market.features.restrictions.company import (
    ALICE,
    ISSUER,
    drag,
    gains,
    refuse,
    restricted,
    send,
    shares,
    take_over,
    unrestricted,
)
from tests.market.interplay.obstacles import quarantine
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import TODAY, at, salt

SPLIT = terms_of(Kind.SPLIT, outturn(SHARE, 2))
TENDER = terms_of(Kind.TENDER, outturn(CASH, 1))


def agreed(world):
    bid = send(world, drag(world)).id
    send(world, ConsentToDrag(ALICE, bid))
    return bid


def status(world, terms):
    return require_action(world.books, terms.id).status


@pytest.mark.parametrize("outage_days", [0, 9])
def test_a_later_split_takes_effect_if_the_drag_lapses(outage_days):
    world = restricted()
    split, bid = announce(world, SPLIT, 3), agreed(world)
    quarantine(world)
    world.pass_days(outage_days)
    assert "quarantine" in take_over(world, bid).lapsed
    assert carry_out(world, split).lapsed == ""
    assert (shares(world), check_invariants(world.version)) == ((1_200, 600, 200, 0, 0), [])


@pytest.mark.quick_cases("tender-0-1000")
@pytest.mark.parametrize("due_per_block", [1, 1_000])
@pytest.mark.parametrize("outage_days", [0, 9])
@pytest.mark.parametrize("name", ["split", "tender", "conversion", "rights"])
def test_the_shares_that_a_withdrawn_action_had_set_aside_are_paid_for(name, outage_days, due_per_block):
    """The company has 50 shares of its own. In an outage, both record dates pass."""
    world = unrestricted()
    world.do(Issue(SHARE, ISSUER, 50), "issuer")
    if name == "rights":
        terms = AnnounceAction(ISSUER, salt(), ActionKind.RIGHTS, BOND, 1_000, SHARE, 1, TODAY + 6, TODAY + 7)
        world.do(terms, "issuer", "csdc")
    else:
        conversion = terms_of(Kind.CONVERSION, outturn(SHARE, 1), asset=BOND)
        terms = announce(world, {"split": SPLIT, "tender": TENDER, "conversion": conversion}[name], 3)
    restricted(world)  # Now only the company can set shares aside.
    if name == "tender":
        world.do(Elect(ISSUER, terms.id, SHARE, 40), "issuer")
    elif name != "split":
        world.do(FundAction(terms.id, SHARE, 1), "issuer")
    bid = agreed(world)
    assert status(world, terms) is ActionStatus.ANNOUNCED
    world.set_parameters(due_per_block=due_per_block)
    world.pass_days(outage_days)
    assert take_over(world, bid).lapsed == ""
    for _ in range(8):
        world.block()
    assert status(world, terms) is ActionStatus.WITHDRAWN
    assert (shares(world), gains(world)) == ((0, 0, 0, 1_050, 0), (6_000, 3_000, 1_000, -10_500, 500))
    assert (list(world.books.rows(Encumbrance)), check_invariants(world.version)) == ([], [])
    world.do([Issue(SHARE, ALICE, 1), Issue(BOND, ALICE, 1)], "issuer")  # Both registers are open.


def test_a_register_that_waited_for_a_distribution_of_the_share_reopens_if_the_drag_lapses():
    world = unrestricted()
    rights = AnnounceAction(ISSUER, salt(), ActionKind.RIGHTS, BOND, 1_000, SHARE, 1, TODAY + 5, TODAY + 6)
    coupon = AnnounceAction(ISSUER, salt(), ActionKind.INTEREST, BOND, 1, CASH, 1, TODAY + 6, TODAY + 7)
    world.do([rights, coupon], "issuer", "csdc")
    bid = agreed(restricted(world))
    quarantine(world)
    world.wait_until(at(TODAY + 9))
    assert "quarantine" in take_over(world, bid).lapsed
    world.pass_days(1)
    assert (status(world, rights), status(world, coupon)) == (ActionStatus.RECORDED, ActionStatus.RECORDED)
    world.do(Issue(BOND, ALICE, 1), "issuer")


def test_a_split_that_does_not_come_later_refuses_the_deciding_consent():
    """The bid is a price for the present units."""
    world = restricted()
    split = announce(world, SPLIT)
    refuse(world, "bad_action", ConsentToDrag(ALICE, send(world, drag(world)).id))
    assert status(world, split) is ActionStatus.ANNOUNCED


def test_later_actions_cannot_use_up_the_room_for_a_drag():
    world = unrestricted()
    for _ in range(MAX_INVOLVED):
        announce(world, replace(TENDER, units=1), 30)
    assert take_over(world, agreed(restricted(world))).lapsed == ""
