"""A firms' trade without a place and several equal reports, where they meet other features (protocol/sides.md)."""

import pytest

from p2pledger.market.features.settlement.matching.held_reports import HeldReport
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.netting import DeclareDefault
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.views import Tasks
from tests.market.authority import by_authority, release
from tests.market.closing import close
from tests.market.days.market import UNITS
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.governance.council import enact
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    answer,
    cancellations,
    consents,
    hold,
    market,
    open_desk,
    pair,
    part,
    priced,
    purchase,
    registration,
    report,
    sale,
    send,
    side,
    split_shares,
    status,
    statuses,
    taxes,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, at, state

TAXED = f"{SALE}, a>tax 5"

pytestmark = pytest.mark.slow


def sold_to(customer):
    return SALE.replace("b", customer)


def fills_of(*texts, **terms):
    return [report(text, f"T{number}", **terms) for number, text in enumerate(texts)]


def held(world, name):
    return world.books.holding(SHARE, ACCOUNTS[name]).total


def bought(world, *names, day=TODAY):
    run(world, at(day, 18))
    return [held(world, name) - UNITS for name in names]


def limit_venue(world, name, limit):
    world.do(SetLimit(SSE, ACCOUNTS[name], LimitKind.VENUE, CASH, limit), "sse", name)


def questions(world, firm):
    return [line for line in told(world, Tasks, "tasks", ACCOUNTS[firm]).lines if "held back" in line.sentence]


def asked(world, firm):
    """Return the reports about which a firm has a task."""
    return [line.reference for line in questions(world, firm)]


# Several identical reports


@pytest.mark.parametrize("answers_last", [True, False])
def test_a_second_identical_report_is_not_linked_to_another_customers_trade(answers_last):
    world, buyers = market(), ("b/1", "b/1", "b/2")
    fills = fills_of(*map(sold_to, buyers))
    send(world, *pair(sold_to("b/1")), *pair(sold_to("b/2"), own="2"), *fills)
    answers = [cancellations(fill.id, "a", buyer) for fill, buyer in zip(fills, buyers, strict=True)]
    send(world, *answers[: 2 + answers_last])
    assert bought(world, "b/1", "b/2") == [12 if answers_last else 6, 6], statuses(world, *fills)


def test_a_fill_is_not_lost_if_its_identical_report_went_to_the_other_trade():
    world, buyers = market(), ("b/1", "b/2", "b/2")
    fills = fills_of(*map(sold_to, buyers))
    send(world, *pair(), *pair(own="2"), *fills)
    send(world, *(cancellations(fill.id, "a", buyer) for fill, buyer in zip(fills, buyers, strict=True)))
    assert sum(bought(world, "b", "b/1", "b/2")) == 18, statuses(world, *fills)


def test_the_firms_are_asked_about_one_report_at_a_time():
    world, fills = market(), fills_of(SALE, SALE, SALE, SALE)
    send(world, *pair())
    for fill in fills:
        send(world, fill)
    assert asked(world, "a") == asked(world, "b") == [fills[0].id]
    send(world, affirmation(fills[0], "a", separate=True))
    assert asked(world, "a") == asked(world, "b") == [fills[1].id]
    send(world, cancellations(fills[3].id, "a"))
    assert (asked(world, "a"), asked(world, "b")) == ([], [fills[3].id])


@pytest.mark.parametrize("is_authorised", [False, True])
def test_firms_that_answer_all_their_tasks_cancel_no_fill(is_authorised):
    world, fills = market(), fills_of(SALE, SALE)
    world.do(AuthoriseVenue(ACCOUNTS["b"], SSE, is_authorised), "b")
    send(world, *pair(), *fills)
    for firm, reports in [(firm, asked(world, firm)) for firm in "ab"]:
        for each in reports:
            send(world, cancellations(each, firm))
            wait(world, 2)
    assert sorted(statuses(world, *fills)) == ["linked", "matched"]


def test_firms_that_took_different_reports_for_their_trade_declare_neither_separate():
    world, (first, second) = market(), fills_of(SALE, SALE)
    send(world, *pair(), first, second, cancellations(first.id, "a"), cancellations(second.id, "b"))
    for fill, firm in (second, "a"), (first, "b"):
        assert verdict(world, affirmation(fill, firm, separate=True)) == "ambiguous_affirmation"
    send(world, cancellations(first.id, "b"))
    assert bought(world, "b") == [12]


def test_a_false_cancellation_lets_no_firm_escape_another_customers_fill():
    world, (own, other) = market(), fills_of(SALE, sold_to("b/1"))
    send(world, *pair(), own, other, cancellations(own.id, "b"), cancellations(other.id, "a"))
    send(world, affirmation(other, "b/1", separate=True))
    assert bought(world, "b", "b/1") == [6, 6]


def test_the_firms_get_one_question_for_several_equal_trades():
    world, fills = market(), fills_of(SALE, SALE, TAXED)
    send(world, *pair(), sale(TAXED, own="2"), purchase(own="2"))
    for fill in fills:
        send(world, fill)
    [task] = questions(world, "a")
    assert (task.reference, task.sentence.rpartition(". ")[2]) == (fills[0].id, "You have several such trades")
    send(world, cancellations(fills[0].id, "a", "b"))
    wait(world, 1)
    assert asked(world, "a") == [fills[1].id]
    send(world, affirmation(fills[1], "a", separate=True), cancellations(fills[2].id, "a", "b"))
    assert (taxes(world), bought(world, "b")) == (5, [18])


def test_a_task_names_the_own_trade_and_the_other_firms_answer():
    world, fill = market(), report()
    send(world, *pair(), fill, cancellations(fill.id, "a"))
    [task] = questions(world, "b")
    assert task.sentence.endswith("That trade is your OWN. The other firm has cancelled the report")


def test_a_firm_may_declare_a_report_separate_after_its_own_cancellation():
    world, fill = market(), report()
    send(world, *pair(), fill, cancellations(fill.id, "a"), affirmation(fill, "a", separate=True))
    assert bought(world, "b") == [12]


def test_a_report_that_nobody_can_declare_separate_hides_no_other():
    world, fills = market(), fills_of(sold_to("b/1"), SALE)
    send(world, *pair(), fills[0])
    send(world, fills[1])
    enact(world, ExpelMember(account("customer-b1")))
    assert fills[1].id in asked(world, "a")


def test_an_answer_does_not_count_for_another_trade():
    world, fills = market(), fills_of(sold_to("b/1"), sold_to("b/1"))
    send(world, *pair(sold_to("b/1")), *pair(sold_to("b/2"), own="2"), *fills)
    send(world, cancellations(fills[1].id, "a"), cancellations(fills[0].id, "a", "b/1"))
    wait(world, 1)
    send(world, cancellations(fills[1].id, "b/1"))
    assert (status(world, fills[1]), asked(world, "a")) == ("in doubt", [fills[1].id])


@pytest.mark.parametrize("has_reference", [False, True])
def test_the_firms_are_asked_about_the_other_fill_if_their_own_is_rejected_for_its_charge(has_reference):
    """The customer a/1 pays a duty on the first fill, and has not authorised the venue, which then reports it anew."""
    world, (own, other) = market(), fills_of(f"{SALE}, a/1>tax 5", SALE)
    world.do(AuthoriseVenue(ACCOUNTS["a/1"], SSE, False), "a")
    send(world, *pair(SALE, "T0" * has_reference), own, other)
    if not has_reference:
        send(world, cancellations(own.id, "a", "b"))
    assert (status(world, own), asked(world, "b")) == ("rejected", [other.id])
    send(world, affirmation(other, "b", separate=True), report(SALE, "T0"))
    assert bought(world, "b") == [12]


# Charges


@pytest.mark.parametrize("step", [1, -1], ids=["lower first", "higher first"])
def test_a_report_leaves_a_twin_that_states_a_higher_charge_to_its_own_report(step):
    """One trade omits its duty of 5. The other states its duty of 7."""
    world, fills = market(), fills_of(TAXED, f"{SALE}, a>tax 7")
    send(world, *pair())
    send(world, sale(f"{SALE}, a>tax 7", own="2"), purchase(own="2"), *fills)
    send(world, *(cancellations(fill.id, "a", "b") for fill in fills[::step]))
    assert (statuses(world, *fills), taxes(world)) == (["linked"] * 2, 12)


def test_a_stated_charge_is_paid_once_beside_a_fill_with_another():
    world, fills = market(), fills_of(TAXED, f"{SALE}, a>tax 7")
    send(world, sale(f"{SALE}, a>tax 7"), purchase(), *fills)
    send(world, affirmation(fills[0], "a", separate=True), cancellations(fills[1].id, "a", "b"))
    assert (taxes(world), bought(world, "b")) == (12, [12])


def test_in_a_closed_network_a_guessed_charge_does_not_change_the_trade_in_doubt():
    def doubted(guess):
        world = market()
        for own, duty in ("1", 5), ("2", 7):
            send(world, sale(f"{SALE}, a>tax {duty}", own=own), purchase(own=own))
        close(world, "csdc", "ccdc", "pboc")
        send(world, fill := report(f"{SALE}, a>tax {guess}"))
        return status(world, fill), state(world, fill.id).conflict

    assert doubted(5) == doubted(7) == doubted(9)


# Work


def test_the_firms_can_answer_although_equal_trades_have_many_parts():
    world, text = market(), priced(5_000, 50)
    world.witnessed = False
    world.do(Issue(SHARE, ACCOUNTS["a"], 5_000), "issuer")
    pairs = [pair(text, own=str(number)) for number in range(64)]
    send(world, consents("a", "b"), *pairs)
    for sold, _ in pairs:
        send(world, [part(sold.id, 1)] * 20, [part(sold.id, 1)] * 20)
    world.set_parameters(block_work=500_000)
    send(world, fill := report(text), cancellations(fill.id, "a"))
    assert (answer(world, cancellations(fill.id, "b")), status(world, fill)) == (("ok", ""), "linked")


# Time


@pytest.mark.parametrize("calendar", ["GROSS", "NET", "CCP"])
@pytest.mark.parametrize("seconds_left", [90, 30])
def test_an_answer_before_the_settlement_time_lets_the_other_fills_settle_that_day(seconds_left, calendar):
    world, fills = market(), fills_of(SALE, SALE, calendar=calendar)
    send(world, *pair(calendar=calendar), *fills)
    run(world, at(TODAY, 14) - seconds_left * 1_000)
    send(world, cancellations(fills[0].id, "a", "b"))
    assert bought(world, "b") == [12]


@pytest.mark.parametrize("count", [65, 200])
def test_an_answer_releases_any_number_of_equal_fills_at_once(count):
    world, fills = market(), fills_of(*[priced(100, 1)] * count)
    world.witnessed = False
    send(world, *pair(priced(100, 1)), *fills)
    wait(world, 70)
    send(world, cancellations(fills[0].id, "a", "b"))
    wait(world, 1)
    assert (statuses(world, *fills), asked(world, "a")) == (["linked"] + ["matched"] * (count - 1), [])


def test_reports_that_exceed_a_limit_do_not_keep_each_other_due():
    world, fills = market(due_per_block=8), fills_of(*[priced(100, 1)] * 30)
    world.witnessed = False
    send(world, *pair(priced(100, 1)), *fills)
    wait(world, 70)
    limit_venue(world, "b", 1)
    send(world, cancellations(fills[0].id, "a", "b"))
    for _ in fills:
        world.block(at_ms=world.now_ms + 1)
    assert statuses(world, *fills) == ["linked"] + ["in doubt"] * 29
    assert next_due_ms(world.books.state) > world.now_ms


# Other features


@pytest.mark.parametrize("calendar", ["REAL", "NET", "CASH", "CCP"])
def test_each_fill_settles_once_in_every_kind_of_market(calendar):
    world, fills = market(), fills_of(TAXED, TAXED, TAXED, calendar=calendar)
    send(world, *pair(calendar=calendar), *fills)
    run(world, at(TODAY, 18))
    send(world, *(cancellations(fill.id, "a", "b") for fill in fills[:2]))
    assert (bought(world, "b", day=TODAY + 1), taxes(world)) == ([18], 15)


@pytest.mark.parametrize("change", ["part", "allocation", "split", "part and split", "freeze", "limit"])
def test_each_fill_settles_once_after_a_change_during_the_doubt(change):
    world, fills, (sold, paid) = market(), fills_of(TAXED, TAXED, TAXED), pair()
    send(world, sold, paid, *fills)
    freeze = by_authority(power=Power.FREEZE, party=ACCOUNTS["a"], catches_later=True)
    if "part" in change:
        send(world, consents("a", "b"), part(sold.id, 2))
    if change == "allocation":
        send(world, allocation(sold.id, b=2, b1=4))
    if "split" in change:
        send(world, hold(sold, "a"))
        split_shares(world)
        send(world, hold(sold, "a", on=False))
    if change == "freeze":
        world.do(freeze, "regulator", "court")
    if change == "limit":
        limit_venue(world, "b", 600)
    send(world, *(cancellations(fill.id, "a", "b") for fill in fills[:2]))
    wait(world)
    if change == "freeze":
        world.do(release(freeze), "regulator", "court")
    run(world, at(TODAY + 2, 18))
    factor = 2 if "split" in change else 1
    assert (held(world, "a"), taxes(world)) == (factor * (UNITS - 18), 15)


@pytest.mark.parametrize("bar", ["default", "expulsion"])
def test_the_firms_can_end_a_fill_that_can_never_become_a_trade(bar):
    text, calendar, buyer = (SALE, "CCP", "b") if bar == "default" else (sold_to("b/1"), "GROSS", "b/1")
    world, fills = market(), fills_of(text, text, calendar=calendar)
    send(world, *pair(text, calendar=calendar), *fills)
    if bar == "default":
        world.do(DeclareDefault(ACCOUNTS["b"], "CCP"), "sse", "dealer")
    else:
        enact(world, ExpelMember(account("customer-b1")))
    send(world, *(cancellations(fill.id, "a", buyer) for fill in fills))
    run(world, at(TODAY + 1, 18))
    assert status(world, fills[1]) in ("cancelled", "rejected"), statuses(world, *fills)


@pytest.mark.parametrize("end", ["answered", "cancelled"])
def test_all_rows_retire_after_more_than_128_held_reports(end):
    world, fills, (sold, paid) = market(retention_days=1), fills_of(*[SALE] * 130), pair()
    world.witnessed = False
    send(world, sold, paid, *fills)
    send(world, cancellations((fills[0] if end == "answered" else sold).id, "a", "b"))
    assert bought(world, "b") == [780]
    world.pass_days(8)
    assert [row for kind in (InstructionRow, HeldReport) for row in world.books.rows(kind)] == []


def test_a_doubt_from_version_9_ends_with_the_later_ones():
    world, fills = market(9), fills_of(*[TAXED] * 4)
    send(world, *pair(), *fills[:2], cancellations(fills[0].id, "a"))
    upgrade(world)
    send(world, *fills[2:])
    assert statuses(world, *fills) == ["in doubt", "matched", "in doubt", "in doubt"]
    send(world, cancellations(fills[2].id, "a", "b"), cancellations(fills[0].id, "b"))
    assert (bought(world, "b"), taxes(world)) == ([24], 20)


@pytest.mark.parametrize("reports_first", [False, True], ids=["registered first", "reported first"])
@pytest.mark.parametrize("history", ["open", "part", "settled", "settled after a part"])
def test_a_registration_lets_no_trade_settle_twice(history, reports_first):
    """The account ``desk`` turns out to be b's. The last fill equals the trade's part."""
    world, text = market(), "a>desk 6 shares, desk>a 600"
    open_desk(world)
    world.do(AuthoriseVenue(ACCOUNTS["desk"], SSE, True), "a", "desk")
    sides = side("a", "desk", text), side("desk", "a", text)
    fills = fills_of(text, text, "a>desk 2 shares, desk>a 200")
    send(world, *sides)
    if "part" in history:
        send(world, consents("a", "desk"), part(sides[0].id, 2))
    if "settled" in history:
        run(world, at(TODAY, 15))
    for step in (fills, [registration("b")])[:: 1 if reports_first else -1]:
        send(world, *step)
        wait(world)
    assert statuses(world, *fills) == ["in doubt", "in doubt", "matched"]
    send(world, cancellations(fills[0].id, "a", "desk"))
    assert bought(world, "desk", day=TODAY + 3) == [14]
