"""The price is defined, and every other money leg is a charge (docs/market/charges.md)."""

from dataclasses import replace
from itertools import permutations
from random import Random

import pytest

from p2pledger import core
from p2pledger.market.features.settlement.legs.fees import digest_for
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import AddLegs, Cancel, LegLabel
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.matching import Affirmation, TradeBreaks
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.priced import (
    SSE,
    changes,
    charge_numbers,
    corrected,
    founded,
    holdings,
    judged,
    read_legs,
    report,
    send,
    settled,
    side,
    signer,
    status,
)
from tests.market.market_world import SHARE, account, in_bulk
from tests.market.reading.queries import seen
from tests.market.trading import salt, state

SALE = "a>b 7 shares, b>a 700"
MARKED_SALE = "a>b 7 shares, b>a 700 price"
CROSS = "a/1>a/2 7 shares, a/2>a/1 700"
TO_AGENT = "a>b 7 shares, b>agent 700 price"
DEALT = "a>b 7 shares, b>sse 700 price, sse>a 690 price"

# Labels


@pytest.mark.parametrize(
    ("legs", "charges"),
    [
        pytest.param(SALE, [], id="a sale"),
        pytest.param(f"{SALE}, c>sse 1, a>tax 2", [2, 3], id="a clearing firm's fee, and a tax"),
        pytest.param(f"{SALE}, a>b 5", [], id="a payment back"),
        pytest.param(f"{SALE}, sse>b 700", [2], id="a rebate as large as the price"),
        pytest.param(f"{SALE}, b>tax 400, c>tax 300", [2, 3], id="charges as large as the price"),
        pytest.param(f"{SALE}, a>tax 701", [2], id="a seller's charge above the price"),
        pytest.param(f"{SALE}, b>sse 701", [2], id="a venue's fee above the price"),
        pytest.param("a/1>b/1 7 shares, b/2>a 700, b/1>b 3", [2], id="accounts of the two firms"),
        pytest.param(f"{CROSS}, a>sse 1, a/2>a 3", [2, 3], id="a cross"),
        pytest.param("a>b 7 shares, a>tax 2", [1], id="the deliverer's fee on a free delivery"),
        pytest.param("a>b 700, b>tax 1", [], id="payments alone"),
        pytest.param("a>b 7 shares, b>tax 2 charge", [1], id="the receiver's fee on a free delivery"),
        pytest.param(TO_AGENT, [], id="a paying agent"),
        pytest.param("a>b 7 shares, b>a 600 price, c>a 400 price, b>tax 1 charge", [3], id="a financing bank"),
        pytest.param(f"{MARKED_SALE}, b>tax 701 charge", [2], id="a marked charge above the price"),
        pytest.param(DEALT, [], id="a venue that deals"),
        pytest.param("a>b 700 price, b>tax 1 price", [], id="marked payments alone"),
    ],
)
def test_the_charges_among_an_instructions_legs(legs, charges):
    world = founded()
    made = side("a", "b", legs) if ">a/2" not in legs else side("a/1", "a/2", legs)
    assert in_bulk(world, made, "a") or not core.compiled
    assert charge_numbers(world, made) == charges


@pytest.mark.parametrize(
    ("legs", "number"),
    [
        pytest.param("a>b 7 shares, b>agent 700", 1, id="a paying agent"),
        pytest.param("a>b 7 shares, b>sse 700, sse>a 690", 1, id="a venue that deals"),
        pytest.param("a>b 7 shares, b>a 100, b>agent 900", 2, id="a split price"),
        pytest.param("a>b 7 shares, b>a 600, c>a 400", 2, id="a financing bank"),
        pytest.param(f"{SALE}, c>b 1", 2, id="a third firm pays the buyer"),
        pytest.param("a/1>a/2 7 shares, a/2>a/1 600, a>a/1 100", 2, id="a broker pays in a cross"),
        pytest.param(f"{SALE}, b>tax 400, c>tax 301", 3, id="charges just above the price"),
        pytest.param(f"{SALE}, sse>a 701", 2, id="a rebate above the price"),
        pytest.param("a>b 7 shares, b>sse 1", 1, id="the receiver's fee on a free delivery"),
        pytest.param("a>b 7 shares, b>a 2 shares, a>tax 1", 2, id="an exchange has no seller"),
    ],
)
def test_a_charge_that_might_be_the_price_must_be_marked(legs, number):
    world = founded()
    assert judged(world, side("a", "b", legs)) == ("price_unclear", f"leg {number}: mark it as price or as charge")
    assert judged(founded(9), side("a", "b", legs))[0] == "ok"


@pytest.mark.parametrize(
    ("legs", "rule"),
    [
        ("a>b 7 shares price, b>a 700 price", "leg 0: a security is neither price nor charge"),
        ("a>b 7 shares charge, b>a 700 price", "leg 0: a security is neither price nor charge"),
        (f"{SALE}, a>tax 2 charge", "leg 1: mark all money legs, or none"),
        ("a>b 7 shares, b>a 700 charge", "leg 1: money between the two firms is the price"),
        ("a>b 700 price, a>tax 1 charge", "leg 1: without a security there is no charge"),
    ],
)
def test_a_label_must_fit_its_leg(legs, rule):
    assert judged(founded(), side("a", "b", legs)) == ("bad_legs", rule)


@pytest.mark.parametrize(
    "changes",
    [{"labels": (LegLabel.DELIVERY,)}, {"labels": (LegLabel.DELIVERY, *[LegLabel.PRICE] * 2)}, {"leg_count": 3}],
    ids=["too few", "too many", "further legs follow"],
)
def test_labels_need_all_legs_in_one_operation(changes):
    reason, rule = judged(founded(), replace(side("a", "b", MARKED_SALE), **changes))
    assert (reason, rule) == ("bad_legs", "labels need all legs in one operation, and one label for each")


def test_the_last_of_several_operations_is_refused_if_the_price_is_unclear():
    world = founded()
    send(world, made := replace(side("a", "b", "a>b 7 shares"), leg_count=2))
    assert judged(world, AddLegs(made.id, made.by, 1, read_legs("b>agent 700")[0]))[0] == "price_unclear"


def test_a_broker_marks_its_commission_on_a_trade_with_its_own_customer():
    world, legs = founded(), "a>a/1 7 shares, a/1>a 700 price, a/1>a 5 charge"
    send(world, sold := side("a", "a/1", legs), side("a/1", "a", legs))
    assert charge_numbers(world, sold) == [2]
    assert settled(world) == {"a shares": -7, "a/1 shares": 7, "a": 705, "a/1": -705}


def test_sides_that_disagree_about_the_price_do_not_match():
    world, legs = founded(), "a>b 7 shares, b>a 600 price, b>agent 400 "
    send(world, sold := side("a", "b", legs + "price"), side("b", "a", legs + "charge"))
    assert (status(world, sold), state(world, sold.id).reason) == ("waiting", "DMON")


@pytest.mark.parametrize("references", [("", ""), ("T", ""), ("T", "U")], ids=str)
def test_sides_that_differ_only_in_their_marks_are_a_break(references):
    world, legs = founded(), "a>b 7 shares, b>a 60000 price, b>agent 220000 "
    sides = side("a", "b", legs + "price", references[0]), side("b", "a", legs + "charge", references[1])
    send(world, *sides)
    sold, bought = (seen(world, TradeBreaks, "trade_breaks", ACCOUNTS[name], b"").lines for name in "ab")
    told = [seen(world, InstructionReasons, "instruction_reasons", each.id).told for each in sides]
    if all(references):  # Two common references name two trades.
        assert (sold, bought, [each.line.code for each in told]) == ((), (), ["CMIS", "CMIS"])
        return
    assert [line.theirs.id for line in (*bought, *sold)] == [each.id for each in sides]
    differences = {each.field: (each.ours, each.theirs) for each in sold[0].differences}
    assert sorted(differences["amounts"][0].split("; ")) == ["2,200.00", "600.00"]
    assert (differences["amounts"][1], differences["charges"]) == ("600.00", ("none", "2,200.00 from b to agent"))
    assert [each.line.code for each in told] == ["DMON", "DMON"]


@pytest.mark.parametrize("order", [1, -1], ids=["seller first", "buyer first"])
@pytest.mark.parametrize(("seller", "buyer"), [("a", "b"), ("a/1", "b/1"), ("a/1", "a/2")])
def test_the_sellers_amount_settles_also_if_an_agent_receives_it(seller, buyer, order):
    world, legs = founded(), f"{seller}>{buyer} 7 shares, {buyer}>agent {{}} price"
    sides = side(seller, buyer, legs.format(700)), side(buyer, seller, legs.format(701))
    send(world, *(replace(each, tolerance=2) for each in sides[::order]))
    assert settled(world)["agent"] == 700


def test_a_marked_side_keeps_its_labels_while_it_is_placed_again():
    world, legs = founded(), "a>b 7 shares, b>a 600 price, b>agent 400 price"
    world.do(SetLimit(ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE, 6), "b")
    send(world, sold := side("a", "b", legs), bought := side("b", "a", legs))
    world.pass_days(0.001)
    assert (status(world, bought), charge_numbers(world, bought)) == ("waiting", [])
    world.do(SetLimit(ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE, 7), "b")
    world.pass_days(0.01)
    assert (status(world, sold), charge_numbers(world, sold), charge_numbers(world, bought)) == ("matched", [], [])


def test_and_when_its_account_is_registered_to_its_firm():
    world, sold = founded(), side("a", "b", "a>b 7 shares, b>a 600 price, b>agent 400 price")
    desk, (delivery, payment, to_agent) = world.open("a", "desk"), sold.legs
    sold = replace(sold, by=desk, legs=(replace(delivery, giver=desk), replace(payment, taker=desk), to_agent))
    world.do(sold, "a", "desk")
    entry = RegisterAccount(desk, ACCOUNTS["a"], account("csdc"), Tier.BROKER, AccountKind.OWN)
    world.do(entry, "a", "desk", "csdc")
    world.pass_days(0.001)
    send(world, side("b", "a", "a>b 7 shares, b>a 600 price, b>agent 400 price"))
    assert (status(world, sold), charge_numbers(world, sold)) == ("matched", [])


def test_a_marked_charge_above_the_price_is_netted_like_any_other():
    world, legs = founded(), f"{MARKED_SALE}, b>tax 701 charge"
    send(world, made := report(legs, calendar="NET"), back := report("b>a 1007 shares, a>b 7", "U", "NET"))
    settled(world)  # The second trade has its units only by netting.
    assert [state(world, each.id).settlement.name for each in (made, back)] == ["SETTLED"] * 2


@pytest.mark.parametrize("has_claims", [False, True], ids=["open", "closed"])
def test_the_core_and_the_rules_label_random_legs_alike(has_claims):
    world, random, names = founded(), Random(has_claims), ("a", "a/1", "a/2", "b", "b/1", "c", "sse", "tax")
    if has_claims:
        close(world)
    transactions = []
    for number in range(300):
        seller, buyer = random.choice([("a", "b"), ("a/1", "b/1"), ("a/1", "a/2"), ("a", "sse")])
        marks = random.choice([[""], [""], [" price", " charge"], [" price", " price", " charge", ""]])
        routes = [f"{buyer}>{seller}"] * random.randrange(2)
        routes += [">".join(random.sample(names, 2)) for _ in range(random.randrange(3))]
        payments = [f"{route} {random.choice((1, 2, 3, 2**64 - 1))}{random.choice(marks)}" for route in routes]
        text = ", ".join([f"{seller}>{buyer} {number + 1} shares", *payments])
        made = (
            report(text, "") if number % 3 == 0 else replace(side(seller, buyer, text), own_reference="", salt=salt())
        )
        transactions.append(world.signed(made, signer(made)))
    reasons = {receipt.reason.title for receipt in world.block(*transactions)}  # The world compares both results.
    assert reasons >= {"ok", "bad_legs", "price_unclear", *["not_permitted"] * has_claims}


# Corrections


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(TO_AGENT, TO_AGENT, [], id="the same legs and labels"),
        pytest.param(TO_AGENT, "a>b 7 shares, b>agent 700", [], id="omitted labels stay"),
        pytest.param(f"{SALE}, b>agent 400", f"{MARKED_SALE}, b>agent 400 price", [], id="a charge becomes price"),
        pytest.param(SALE, f"{SALE}, a>tax 1", [2], id="a further charge"),
        pytest.param(SALE, TO_AGENT, [], id="to a paying agent"),
        pytest.param(SALE, "a>b 7 shares, b>agent 700", "price_unclear", id="to an unmarked agent"),
        pytest.param(TO_AGENT, "a>b 7 shares, b>agent 700 charge", "bad_legs", id="an agent's price becomes a charge"),
        pytest.param(TO_AGENT, SALE, "bad_legs", id="the first of two such steps"),
        pytest.param(
            "a>b 7 shares, b>agent 350 price, b>agent 350 price",
            "a>b 7 shares, b>agent 350 price, b>agent 350 charge",
            "bad_legs",
            id="half of it",
        ),
    ],
)
def test_no_correction_makes_a_charge_of_a_price_that_the_seller_has_read(first, second, expected):
    world = founded()
    send(world, bought := side("b", "a", first))
    reason, _ = judged(world, corrected(bought, second))
    assert (charge_numbers(world, bought) if reason == "ok" else reason) == expected


def test_nor_of_the_price_in_a_cross():
    world = founded()
    send(world, bought := side("a/2", "a/1", CROSS))
    assert judged(world, corrected(bought, f"{CROSS} charge"))[0] == "bad_legs"


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ("a>a/1 7 shares, a/1>a 700, a/1>a 5", [2]),
        ("a>a/1 8 shares, a/1>a 800, a/1>a 5", "bad_legs"),
        ("a>a/1 8 shares, a/1>a 805 price", []),
    ],
    ids=["the same legs", "other legs", "marked as price"],
)
def test_no_correction_turns_a_commission_within_a_firm_into_price_unsaid(second, expected):
    world = founded()
    send(world, sold := side("a", "a/1", "a>a/1 7 shares, a/1>a 700 price, a/1>a 5 charge"))
    reason, _ = judged(world, corrected(sold, second))
    assert (charge_numbers(world, sold) if reason == "ok" else reason) == expected


@pytest.mark.parametrize(("label", "keeps_entry"), [("charge", True), ("price", False)])
def test_other_labels_are_other_terms(label, keeps_entry):
    world = founded()
    send(world, bought := side("b", "a", f"{SALE}, b>agent 400"))
    entry = state(world, bought.id).entry
    send(world, corrected(bought, f"{MARKED_SALE}, b>agent 400 {label}"))
    assert (state(world, bought.id).entry == entry) is keeps_entry


# Links


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=lambda order: "".join("RSB"[at] for at in order))
@pytest.mark.parametrize(("buyer", "payer"), [("b/1", "c"), ("a/2", "a")], ids=["a clearing firm", "the member"])
def test_a_fee_from_a_third_account_is_no_part_of_the_price(buyer, payer, order):
    world, legs = founded(), f"a/1>{buyer} 7 shares, {buyer}>a/1 700"
    messages = (
        report(f"{legs}, {payer}>sse 3"),
        side("a/1", buyer, f"{legs}, a/1>agent 9", venue=SSE),
        side(buyer, "a/1", legs, venue=SSE),
    )
    send(world, *(messages[at] for at in order))
    cash = {"a/1": 691, buyer: -700, payer: -3, "sse": 3, "agent": 9}
    assert settled(world) == {"a/1 shares": -7, f"{buyer} shares": 7, **cash}


def test_sides_without_a_place_do_not_settle_such_a_trade_again():
    world = founded()
    send(world, report(f"{SALE}, c>sse 3"), side("a", "b", SALE), side("b", "a", SALE))
    assert settled(world)["b shares"] == 7


@pytest.mark.parametrize(
    ("reported", "by", "stated", "expected"),
    [
        (TO_AGENT, "a", TO_AGENT, "linked"),
        (TO_AGENT, "a", "a>b 7 shares", "conflicting"),
        (TO_AGENT, "b", "a>b 7 shares, b>agent 700 charge", "conflicting"),
        (f"{SALE}, b>agent 400", "a", f"{MARKED_SALE}, b>agent 400 price", "conflicting"),
        (DEALT, "a", "a>b 7 shares, sse>a 690 price", "linked"),
        (DEALT, "b", "a>b 7 shares, b>sse 700 price", "linked"),
        (DEALT, "b", "a>b 7 shares", "conflicting"),
        (DEALT, "b", DEALT, "linked"),
    ],
)
def test_a_side_states_the_price_but_not_the_other_firms_with_a_venue(reported, by, stated, expected):
    world = founded()
    send(world, report(reported), made := side(by, "b" if by == "a" else "a", stated, "T"))
    assert status(world, made) == expected


@pytest.mark.parametrize(
    ("reported", "stated", "paid"),
    [
        pytest.param("a/1>tax 70", "a/1>b 7 shares, b>a/1 700, a/1>tax 70", {"a/1": 70}, id="the same charge"),
        pytest.param("a/1>tax 70", "a/1>b 7 shares, b>a/1 700, a/1>tax 71", None, id="another amount"),
        pytest.param("a/1>tax 70", "a/1>b 7 shares, b>a/1 700, a>tax 70", {"a/1": 70, "a": 70}, id="another payer"),
        pytest.param("a/1>tax 70", f"{SALE}, a>tax 70", {"a/1": 70}, id="the main account stands for the trade's"),
        pytest.param("a/1>tax 70", f"{SALE}, a>tax 3", None, id="and so conflicts"),
        pytest.param("b>tax 70", f"{SALE}, a>tax 3", {"a": 3, "b": 70}, id="but pays a new charge itself"),
        pytest.param("a>tax 3", f"{SALE}, a>tax 3", {"a": 3}, id="or one that the trade has for it"),
    ],
)
def test_a_charge_is_identified_by_its_payers_account(reported, stated, paid):
    world = founded()
    send(world, report(f"a/1>b 7 shares, b>a/1 700, {reported}"), sold := side("a", "b", stated, "T"))
    assert status(world, sold) == ("linked" if paid else "conflicting")
    if paid:
        moved = settled(world)
        by_payer = {"a": -moved.get("a", 0), "a/1": 700 - moved["a/1"], "b": -700 - moved["b"]}
        assert {payer: amount for payer, amount in by_payer.items() if amount} == paid


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=lambda order: "".join("RSB"[at] for at in order))
def test_two_customers_of_one_broker_each_pay_their_commission(order):
    world = founded()
    messages = report(CROSS), side("a/1", "a/2", f"{CROSS}, a/1>a 5", "T"), side("a/2", "a/1", f"{CROSS}, a/2>a 6", "T")
    send(world, *(messages[at] for at in order))
    assert settled(world) == {"a/1 shares": -7, "a/2 shares": 7, "a/1": 695, "a/2": -706, "a": 11}


def test_a_late_report_adds_only_the_charges_of_other_payers():
    world = founded()
    send(world, side("a/1", "a/2", f"{CROSS}, a/1>tax 5", "T"), side("a/2", "a/1", CROSS, "T"))
    assert settled(world)["tax"] == 5
    before = holdings(world)
    send(world, report(f"{CROSS}, a/2>tax 5, a/1>tax 5"))
    assert changes(world, before) == {"a/2": -5, "tax": 5}


def test_a_report_in_other_accounts_does_not_add_the_firms_charge_again():
    world = founded()
    send(world, side("a", "b", f"{SALE}, a>tax 5", "T"), side("b", "a", SALE, "T"))
    assert settled(world)["tax"] == 5
    before = holdings(world)
    send(world, made := report("a/1>b 7 shares, b>a/1 700, a/1>tax 6"))
    world.do([Cancel(made.id, ACCOUNTS[name]) for name in ("a/1", "b")], "a", "b")  # It is their trade.
    assert changes(world, before) == {"a/1": -1, "tax": 1}


@pytest.mark.parametrize(
    ("made", "stated", "expected"),
    [
        pytest.param(side("a", "b", f"{MARKED_SALE}, a>tax 1 charge"), SALE, "matched", id="no labels are needed"),
        pytest.param(side("a", "b", TO_AGENT), TO_AGENT, "matched", id="a side with an agent"),
        pytest.param(report(TO_AGENT), TO_AGENT, "linked", id="a report with an agent"),
        pytest.param(report(DEALT), "a>b 7 shares, b>sse 700 price", "linked", id="a venue that deals"),
    ],
)
def test_affirming_with_an_own_reference_copies_the_labels(made, stated, expected):
    world = founded()
    send(world, made)
    answer = seen(world, Affirmation, "affirmation", made.id, ACCOUNTS["b"], "MINE", "", b"", reader="b")
    send(world, own := decode_operation(answer.operation))
    assert ((own.legs, own.labels), status(world, own)) == (read_legs(stated), expected)


@pytest.mark.parametrize("is_reported", [False, True], ids=["each side states its own", "a report states both"])
def test_both_firms_pay_their_duty_on_the_delivered_quantity(is_reported):
    world, legs = founded(), "a/1>b/1 4000 shares, b/1>a/1 8000"
    world.do([AllowPartial(ACCOUNTS[name], True) for name in ("a/1", "b/1")], "a", "b")
    send(world, *[report(f"{legs}, a/1>tax 40, b/1>tax 80")] * is_reported)
    send(world, sold := side("a/1", "b/1", f"{legs}, a/1>tax 40", "T"), side("b/1", "a/1", f"{legs}, b/1>tax 80", "T"))
    before = holdings(world)
    settled(world)
    world.do([Cancel(sold.id, ACCOUNTS[name]) for name in ("a/1", "b/1")], "a", "b")
    assert changes(world, before) == {"a/1 shares": -1_000, "b/1 shares": 1_000, "a/1": 1_990, "b/1": -2_020, "tax": 30}


def test_after_a_part_a_customers_side_does_not_get_the_other_customers_charge():
    world, legs = founded(), "a/1>a/2 4000 shares, a/2>a/1 8000"
    world.do([AllowPartial(ACCOUNTS[name], True) for name in ("a/1", "a/2")], "a")
    send(world, side("a/1", "a/2", f"{legs}, a/1>tax 40"), bought := side("a/2", "a/1", f"{legs}, a/2>tax 80"))
    assert settled(world)["tax"] == 10
    assert ACCOUNTS["a/1"] not in [leg.giver for leg in legs_of(world.books, bought.id) if leg.is_charge]


# Closed networks


@pytest.mark.parametrize(
    ("legs", "is_shown"), [(f"{MARKED_SALE}, b>agent 400 price", True), (f"{SALE}, b>agent 400", False), (DEALT, False)]
)
def test_the_sellers_digest_covers_an_agents_price_but_no_fee_and_no_other_price(legs, is_shown):
    world = founded()
    send(world, made := report(legs))
    assert (digest_for(world.books, made.id, state(world, made.id), ACCOUNTS["a"]) == made.digest) is is_shown


@pytest.mark.parametrize(
    ("legs", "number"),
    [
        pytest.param(f"{SALE}, a>tax 3, sse>a 1, a/1>a 2", None, id="its firm's charges"),
        pytest.param(TO_AGENT, None, id="an agent's price"),
        pytest.param("a>b 7 shares, sse>a 690 price", None, id="its price with a venue"),
        pytest.param(f"{SALE}, a>tax 3, b/1>b 137", 3, id="the other firm's commission"),
        pytest.param(f"{SALE}, c>sse 3", 2, id="a clearing firm's fee"),
        pytest.param(DEALT, 1, id="the other firm's price with a venue"),
    ],
)
def test_a_side_states_no_fee_of_others_in_a_closed_network(legs, number):
    world, made = founded(), side("a", "b", legs)
    close(world, "csdc")  # One keeper of five does not close it.
    assert in_bulk(world, replace(made, salt=bytes(16), own_reference=""), "a") == (core.compiled and number is None)
    close(world, "ccdc", "pboc")
    refusal = "not_permitted", f"leg {number}: in a closed network, omit the fees of others"
    assert judged(world, made) == (("ok", "") if number is None else refusal)
    assert judged(world, report(legs.removesuffix(", a/1>a 2")))[0] == "ok"


@pytest.mark.parametrize("holder", ["a trade", "a waiting side"])
@pytest.mark.parametrize("is_correction", [False, True], ids=["entry", "correction"])
def test_a_right_guess_of_a_commission_gets_the_answer_of_a_wrong_one(holder, is_correction):
    world, legs = founded(), "a>b/1 7 shares, b/1>a 700"
    send(world, *[report(legs)] * (holder == "a trade"), side("b", "a", f"{legs}, b/1>b 137", "T"))
    close(world)
    if is_correction:
        send(world, wrong := side("a", "b", "a>b/1 8 shares, b/1>a 700", "T"))
    guesses = (f"{legs}, b/1>b {amount}" for amount in (136, 137))
    made = [corrected(wrong, each) if is_correction else side("a", "b", each, "T") for each in guesses]
    [answer] = {world.judged(each, signer(each)) for each in made}
    assert answer[0] == "not_permitted"
