"""A side joins exactly the instruction that it names in ``answers`` (protocol/sides.md, "Affirming")."""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.instructions import Origin
from tests.market.features.governance.council import enact
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    affirmation,
    answer,
    instruction,
    market,
    open_desk,
    pair,
    priced,
    purchase,
    report,
    sale,
    send,
    side,
    status,
    verdict,
)
from tests.market.market_world import account
from tests.market.trading import state

FREE_DELIVERY = "b>a 6 shares"


@pytest.mark.parametrize("named", [0, 1])
def test_it_is_paired_with_the_named_one_of_two_equal_sides(named):
    world, sales = market(), [sale(own=own) for own in "12"]
    send(world, *sales, bought := purchase(answers=sales[named].id))
    assert state(world, bought.id).pair == sales[named].id


@pytest.mark.parametrize(
    "made",
    [
        pytest.param(instruction("b", "a", FREE_DELIVERY), id="no own reference"),
        pytest.param(side("b", "", FREE_DELIVERY), id="no counterparty"),
        pytest.param(side("sse", "a", FREE_DELIVERY, origin=Origin.VENUE), id="a report"),
    ],
)
def test_only_a_side_answers(made):
    world, named = market(), sale(FREE_DELIVERY)
    send(world, named)
    assert answer(world, replace(made, answers=named.id)) == ("bad_legs", "only a firm's side answers an instruction")


@pytest.mark.parametrize(
    "named",
    [
        pytest.param(report("b>a 600"), id="a report of money"),
        pytest.param(instruction("a", ""), id="no counterparty"),
    ],
)
def test_an_instruction_without_two_firms_is_unknown_to_it(named):
    world = market()
    send(world, named)
    assert verdict(world, purchase(answers=named.id)) == "unknown_instruction"


def test_a_side_that_its_firm_has_affirmed_without_a_booking_is_matched_already():
    world, named = market(), sale(SALE, "T")
    send(world, named, affirmation(named, "b"))
    assert verdict(world, purchase(SALE, "T", answers=named.id)) == "already_matched"


@pytest.mark.parametrize(
    ("named", "others", "made"),
    [
        pytest.param(sale(), [], purchase(priced(600, 7)), id="another quantity"),
        pytest.param(report(), [], purchase(priced(600, 7), venue=SSE), id="another quantity than a report"),
        pytest.param(sale(venue=SSE), [], purchase(otc=True), id="a side that waits for its venue"),
        pytest.param(sale(), [report()], purchase(otc=True), id="a side that a later report puts in doubt"),
        pytest.param(sale(otc=True), [report()], purchase(SALE, "T", otc=True), id="its reference names a report"),
    ],
)
def test_it_is_refused_unless_both_end_in_one_trade(named, others, made):
    world = market()
    send(world, named, *others)
    refusal = "not_matched", f"it does not match instruction {named.id.hex()[:16]}"
    assert answer(world, replace(made, answers=named.id)) == refusal


# Affirmations by digest


def test_a_firms_account_with_other_keys_affirms_its_own_half_at_the_price_that_it_stated():
    world, bought = market(), purchase("a>desk 6 shares, desk>a 601", tolerance=1)
    open_desk(world, "b")
    send(world, sold := sale(tolerance=1), bought)
    assert not state(world, sold.id).is_agreed
    send(world, affirmation(bought, "desk"))
    assert state(world, sold.id).is_agreed


def test_an_account_that_has_affirmed_a_report_may_affirm_its_side_that_omits_a_fee():
    world, bought = market(), purchase(SALE, "T")
    send(world, report(f"{SALE}, b>tax 5"), bought)
    assert verdict(world, affirmation(bought, "b")) == "ok"


def test_a_report_of_an_expelled_customer_is_not_declared_separate():
    world, text = market(), "a>b/1 6 shares, b/1>a 600"
    send(world, *pair(text), fill := report(text))
    enact(world, ExpelMember(account("customer-b1")))
    assert (verdict(world, affirmation(fill, "a", separate=True)), status(world, fill)) == ("expelled", "in doubt")
