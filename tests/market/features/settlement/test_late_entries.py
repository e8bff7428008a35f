"""Instructions that come after their date, a cut-off, a reorganisation or the duplicate window (protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.instructions import AddLegs, KeepInstruction
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.governance.council import enact
from tests.market.features.settlement import sides
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    instruction,
    market,
    pair,
    purchase,
    read_legs,
    repeated,
    report,
    sale,
    send,
    verdict,
)
from tests.market.market_world import BOND, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, instruct, leg, state

FORWARD = {"settle_day": TODAY + 5}


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(sale(**FORWARD), purchase(SALE, "T", **FORWARD), "before_window", id="a side with a reference"),
        pytest.param(sale(**FORWARD), instruction("b", "a", SALE, "T", **FORWARD), "ok", id="no own reference"),
        *(
            pytest.param(*pair(repeated("a>b 1 shares", legs), **FORWARD), expected, id=f"{legs} legs")
            for legs, expected in ((16, "ok"), (17, "before_window"))
        ),
    ],
)
def test_the_second_half_of_a_trade_from_before_the_duplicate_window(first, second, expected):
    world = market(retention_days=1, duplicate_window_days=1)
    send(world, first)
    world.wait_until(at(TODAY + 2, 9))
    assert verdict(world, second) == expected


@pytest.mark.parametrize(("day", "expected"), [(4, "late"), (5, "ok")], ids=["Friday", "Saturday"])
def test_only_a_business_day_has_a_cut_off_that_refuses_an_overdue_side(day, expected):
    world, made = founded(), sides.sale(reference="T", settle_day=TODAY + 4, calendar="TARGET")
    world.do(calendar(), "operator")
    assert world.judged(made, "alice", at_ms=at(TODAY + day, 17))[0] == expected


@pytest.mark.parametrize(("made", "expected"), [(instruction("sse", ""), "ok"), (report(), "bad_value_date")])
def test_a_venue_names_no_past_settlement_date_even_with_a_counterparty(made, expected):
    overdue = replace(made, counterparty=ACCOUNTS["b"], trade_day=TODAY - 1, settle_day=TODAY - 1)
    assert verdict(market(), overdue) == expected


def late_match(assets, *days):
    """Return what Alice delivers of 10 units of each asset, if Bob's half comes after these days' reorganisations."""
    world, legs = with_outturns(founded()), [leg("alice", "bob", asset, 10) for asset in assets]
    world.do(sold := instruct("alice", legs, "bob", **FORWARD), "alice")
    for reorganisations in days:
        for terms in [announce(world, each) for each in reorganisations]:
            carry_out(world, terms)
    world.do(instruct("bob", legs, "alice", **FORWARD), "bob")
    return [(each.asset, each.amount) for each in legs_of(world.books, sold.id)]


def split_of(asset):
    return terms_of(Kind.SPLIT, outturn(asset, 2), asset=asset)


def test_a_late_match_follows_the_splits_of_two_securities_on_one_record_date():
    assert late_match([SHARE, BOND], [split_of(SHARE), split_of(BOND)]) == [(SHARE, 20), (BOND, 20)]


@pytest.mark.parametrize(("order", "units"), [(1, 20), (-1, 10)], ids=["after the merger", "before it"])
def test_a_late_match_follows_only_the_later_split_of_a_mergers_outturn(order, units):
    days = [terms_of(Kind.MERGER, outturn(NEW_SHARE, 1))], [split_of(NEW_SHARE)]
    assert late_match([SHARE], *days[::order]) == [(NEW_SHARE, units)]


@pytest.mark.parametrize(("buyer", "expected"), [("b/1", "expelled"), ("b/2", "ok")])
def test_a_later_leg_names_no_expelled_account(buyer, expected):
    world, made = market(), instruction("a", "b", leg_count=3)
    send(world, made)
    enact(world, ExpelMember(account("customer-b1")))
    assert verdict(world, AddLegs(made.id, made.by, 2, read_legs(f"a>{buyer} 1 shares")[0])) == expected


def test_keeping_a_trade_without_a_request_to_cancel_leaves_even_an_outdated_reason():
    world, (sold, bought) = market(), pair(settle_day=TODAY + 1)
    send(world, sold, bought)
    before = state(world, sold.id)
    send(world, KeepInstruction(sold.id, sold.by), at_ms=at(TODAY + 1, 9))
    assert state(world, sold.id) == before
