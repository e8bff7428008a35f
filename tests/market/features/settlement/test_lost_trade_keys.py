"""Instructions whose trade key changes or goes when an account is registered to a firm (protocol/sides.md).

The account ``desk`` trades with the firm a, and then turns out to be that firm's. Each account then stands for itself.
"""

import pytest

from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import announce, carry_out, outturn, terms_of
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    SSE,
    cancellations,
    hold,
    market,
    open_desk,
    priced,
    purchase,
    registration,
    report,
    send,
    side,
    status,
    statuses,
    verdict,
    wait,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at, state

FOR_CUSTOMER = "a/1>desk 6 shares, desk>a/1 600"
"""After the registration, a side that the main account has sent is of neither trader."""


def with_desk(*transactions):
    world = market()
    open_desk(world)
    send(world, *transactions)
    return world


def sides_with_desk(text):
    return side("a", "desk", text), side("desk", "a", text)


def test_a_conflicting_side_that_has_lost_its_key_is_offered_no_trade_and_can_be_held():
    sold = side("a", "desk", FOR_CUSTOMER, "T")
    world = with_desk(report("a>desk 6 shares, desk>a 600"), sold)
    assert verdict(world, hold(sold, "a")) == "not_matched"
    send(world, registration("a"))
    wait(world, 1)
    assert (verdict(world, hold(sold, "a")), state(world, sold.id).pair) == ("ok", b"")


def test_a_report_in_doubt_that_has_lost_its_key_has_no_firms_to_answer_for_it():
    text = "a/1>desk 3 shares, a/2>desk 3 shares, desk>a 600"
    world = with_desk(*sides_with_desk(text), fill := report(text))
    assert status(world, fill) == "in doubt"
    assert verdict(world, [registration("a"), *cancellations(fill.id, "desk")]) == "not_a_participant"


def test_a_pair_with_a_linked_report_is_cancelled_after_it_has_lost_its_key():
    sold, bought = sides_with_desk(FOR_CUSTOMER)
    world = with_desk(sold, bought, fill := report(FOR_CUSTOMER), cancellations(fill.id, "a/1", "desk"))
    assert status(world, fill) == "linked"
    send(world, registration("a"), cancellations(sold.id, "a", "desk"))
    assert statuses(world, sold, bought, fill) == ["cancelled"] * 3


def test_its_report_counts_as_answered():
    world = with_desk(*sides_with_desk(FOR_CUSTOMER), fill := report(FOR_CUSTOMER))
    send(world, cancellations(fill.id, "a/1", "desk"), registration("a"))
    assert verdict(world, side("desk", "a/1", FOR_CUSTOMER, own="AGAIN", answers=fill.id)) == "already_matched"


def test_a_trade_without_a_reference_is_found_under_its_new_firm():
    world = with_desk(fill := report("desk>b 6 shares, b>desk 600", ""), registration("a"))
    wait(world, 1)
    send(world, bought := purchase(venue=SSE))
    assert state(world, bought.id).pair == fill.id


@pytest.mark.parametrize(("units", "expected"), [(7, ("matched", 1)), (6, ("waiting", 6))])
def test_a_report_that_waits_for_a_registration_is_not_rejected_for_a_reverse_split(units, expected, monkeypatch):
    """The pass outlasts the record date. Nothing is left of 6 shares, so that report cannot become a trade."""
    monkeypatch.setattr(rekeying, "PAGE_ROWS", 1)
    later = {"settle_day": TODAY + 2}
    world = with_desk(*(report("desk>b 1 bonds", f"U{number}", **later) for number in range(3)))
    split = announce(world, terms_of(Kind.SPLIT, outturn(SHARE, 1, 7)))
    run(world, at(TODAY + 1) - 2)
    send(world, registration("a"), fill := report(priced(600, units), **later), at_ms=at(TODAY + 1) - 1)
    carry_out(world, split)
    wait(world, 2)
    assert (status(world, fill), legs_of(world.books, fill.id)[0].amount) == expected
