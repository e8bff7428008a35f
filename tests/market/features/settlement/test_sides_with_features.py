"""Matching by firm, links, rejections and late sides, where they meet the other features."""

import random
from copy import copy
from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.legacy import former_keys
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.matching.placing import MAX_BARRED
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES, KeyedInstruction
from p2pledger.market.reading.access import NoView
from p2pledger.market.rule import WorkMeter
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.chain.work import MAX_EFFORT
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import (
    Affirm,
    AuthoriseVenue,
    Cancel,
    Leg,
    LockInstruction,
    Origin,
    SetHold,
    Settle,
)
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket, NettingMode
from p2pledger.primitives.market.obligations import PayObligation
from p2pledger.primitives.market.orders import Power, StopMarket
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.fails import Penalties
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.views import InstructionReasons, InstructionStatement, Tasks
from tests.market.authority import by_authority, release
from tests.market.closing import close
from tests.market.credit_world import figures, grant
from tests.market.execution.surcharged_paths import watch_paths
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    Kind,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import announced, called, fund, market
from tests.market.features.governance.council import council, enact
from tests.market.features.netting import house
from tests.market.features.netting.house import NET
from tests.market.features.parties.customers import BOB, BROKER, CAROL, DAVE, open_sub, owned, with_customer
from tests.market.features.settlement import fails
from tests.market.features.settlement.further_accounts import further_account, register
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    SSE,
    bought,
    correction,
    purchase,
    sale,
    side,
    state_of,
    tasks,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, founded
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, affirm, at, calendar, leg, lock, salt, state

CSDC = account("csdc")
SHARES = {"asset": SHARE, "quantity": 100, "price": 10_000}
NETTED = {"calendar": NET, "settle_day": TODAY}
REORGANISATIONS = MANDATORY | VOLUNTARY


@pytest.fixture(autouse=True)
def surcharges(monkeypatch):
    """In every test, a simple transaction runs in Python exactly if it bears a surcharge."""

    def report(is_surcharged, is_in_python, receipt, operations):
        assert is_surcharged == is_in_python, (receipt.reason.title, operations)

    if core.compiled:
        watch_paths(monkeypatch, report)


def by_venue(made):
    return replace(made, by=SSE, salt=salt(), origin=Origin.VENUE, counterparty=b"", own_reference="")


def both_sides(**terms):
    return [sale(reference="T", **terms), purchase(reference="T", **terms)]


def with_share_venue(*authorising, **settings):
    world = with_outturns(with_venue(*authorising, **settings))
    world.do(SetVenue(CSDC, SHARE, SSE, True), "csdc")
    return world


def holdings(world):
    return [world.free(name, asset) for name in ("alice", "bob") for asset in (BOND, SHARE, NEW_SHARE, CASH)]


def leftovers(world):
    kinds = InstructionRow, LegRow, Statement, Rejection, KeyedInstruction
    return [row for kind in kinds for _, row in world.books.rows(kind)]


# The choice of account


@pytest.mark.parametrize("is_member", [True, False])
def test_a_member_cannot_leave_the_guarantee_by_its_choice_of_account(is_member):
    world = house.cleared()
    seller = ALICE if is_member else further_account(world)
    world.do([Issue(CASH, BOB, 700), paid := purchase(**NETTED)], "bob", "icbc")
    world.do(Transfer(ALICE, CAROL, BOND, 100), "alice")
    world.judged(side(seller, BOB, "S", seller, **NETTED), "alice", "desk")
    house.run(world)
    assert state(world, paid.id).rule == NOVATED or (state_of(world, paid), is_member) == ("waiting", False)


def test_a_defaulter_cannot_take_up_a_side_with_another_account():
    world = house.cleared()
    desk = further_account(world)
    world.do(paid := purchase(**NETTED), "bob")
    world.do(DeclareDefault(ALICE, NET), "dealer")
    world.judged(side(desk, BOB, "S", desk, **NETTED), "alice", "desk")
    assert state_of(world, paid) != "matched"


@pytest.mark.parametrize("uses_sub_account", [False, True])
def test_a_firm_cannot_exceed_its_counterparty_limit_by_its_choice_of_account(uses_sub_account):
    world = with_customer()
    seller = open_sub(world) if uses_sub_account else BROKER
    grant(world, LimitKind.COUNTERPARTY, "bob", "broker", BOND, 5)
    world.do(side(BOB, BROKER, "P", BROKER), "bob")
    world.do(sold := side(BROKER, BOB, "S", seller), "broker")
    assert (state_of(world, sold), bought(world)) == ("waiting", 0)


@pytest.mark.parametrize("uses_sub_account", [False, True])
def test_a_penalty_is_charged_whichever_account_a_firm_chose(uses_sub_account):
    world = with_customer(fails.market())
    seller = open_sub(world) if uses_sub_account else BROKER
    world.do([fails.mandate(BROKER), Issue(CASH, BROKER, 10_000)], "broker", "icbc")
    terms = {**SHARES, "calendar": "TARGET", "settle_day": TODAY}
    world.do([side(BOB, BROKER, "P", BROKER, **terms), side(BROKER, BOB, "S", seller, **terms)], "bob", "broker")
    world.pass_days(1)
    assert [(line.amount, line.paid) for line in seen(world, Penalties, "penalties", BOB, b"").lines] == [(50, 50)]
    assert world.free("broker", CASH) == 9_950


def test_a_counterpart_over_its_limit_does_not_hide_an_equal_one():
    world = founded()
    desks = {further_account(world, name): name for name in ("desk", "fund")}
    limited, sound = sorted((side(each, BOB, "S", each) for each in desks), key=lambda made: made.id)
    world.do(SetLimit(BROKER, limited.by, LimitKind.CREDIT, BOND, 5), "broker", desks[limited.by])
    world.do([limited, sound], "alice", "desk", "fund")
    world.do(side(BOB, sound.by, "P", sound.by), "bob")
    assert state_of(world, sound) == "matched"


def test_an_instruction_prefers_the_account_that_it_names():
    """Under version 7, each of two equal trades with two accounts of one firm matched its own counterpart."""
    world = founded()
    desks = [further_account(world, name) for name in ("desk", "fund")]
    sales = sorted((replace(side(each, BOB, "S", each), own_reference="") for each in desks), key=lambda made: made.id)
    world.do(sales, "alice", "desk", "fund")
    world.do(paid := replace(side(BOB, sales[1].by, "P", sales[1].by), own_reference=""), "bob")
    assert state(world, paid.id).pair == sales[1].id


# Parts, allocations, locks and limits


def test_a_customers_trade_settles_in_parts_by_the_consent_on_its_waiting_side():
    world = with_customer(units=3)
    hers = open_sub(world)
    sold, paid = side(BROKER, BOB, "S", hers), side(BOB, BROKER, "P", BROKER)
    world.do([sold, AllowPartial(hers, True, sold.id), paid, AllowPartial(BOB, True, paid.id)], "broker", "bob")
    assert (bought(world), owned(world, CASH)) == (3, 300)
    audit(world)


@pytest.mark.parametrize("price", [700, 690], ids=["linked", "conflicting"])
def test_a_ban_on_parts_reaches_the_trade_or_is_refused(price):
    world, trade = with_venue(), venue_trade(settle_day=TODAY)
    world.do([trade, AllowPartial(ALICE, True), AllowPartial(BOB, True)], "sse", "alice", "bob")
    world.do(paid := purchase(reference="T", settle_day=TODAY, price=price), "bob")
    ban = world.judged(AllowPartial(BOB, False, paid.id), "bob")[0]
    part = world.judged(SettlePart(trade.id, ALICE, BOND, 3), "alice")[0]
    assert (ban, part) in (("ok", "bad_part"), ("not_matched", "ok"))


def test_sides_link_to_an_allocated_block_and_retire_with_it():
    world, trade = with_venue(retention_days=1), venue_trade()
    sold, paid = both_sides()
    block = AllocateBlock(
        instruction=sold.id,
        account=BOB,
        asset=BOND,
        allocations=(Allocation(BOB, 4), Allocation(CAROL, 3)),
        agreed_by=(ALICE,),
    )
    world.do([trade, sold, block], "sse", "alice", "bob", "carol")
    world.refuse("instruction_closed", [paid, SetHold(paid.id, BOB, True)], "bob")
    world.do(paid, "bob")
    audit(world)
    assert (state_of(world, paid), bought(world), world.free("carol", BOND)) == ("linked", 4, 3)
    world.pass_days(40)
    assert leftovers(world) == []


def test_a_side_links_to_a_locked_trade_unless_it_is_on_hold():
    world, trade = with_venue(), venue_trade()
    sold, paid = both_sides()
    world.do([trade, lock(trade.id, "alice"), sold], "sse", "alice")
    world.do([replace(purchase(reference="U"), otc=True), SetHold(paid.id, BOB, True)], "bob")
    world.refuse("irrevocable", correction(paid), "bob")
    world.do([SetHold(paid.id, BOB, False), correction(paid)], "bob")
    assert (state(world, paid.id).is_locked, bought(world)) == (True, 7)
    audit(world)


def test_a_link_that_affirms_uses_the_limit_once():
    world = with_venue("alice")
    grant(world, LimitKind.COUNTERPARTY, "alice", "bob", CASH, 699)
    world.do(venue_trade(), "sse")
    world.do(both_sides(), "alice", "bob")
    assert [state_of(world, each) for each in both_sides()] == ["linked", "conflicting"]
    grant(world, LimitKind.COUNTERPARTY, "alice", "bob", CASH, 700)
    assert (bought(world), figures(world, "counterparty")) == (7, (700, 0, 700, 700))


@pytest.mark.parametrize("change", ["part", "commitment", "merger"])
def test_a_linked_side_reports_the_shortfalls_of_its_trade(change):
    world = with_share_venue()
    sold = sale(reference="T", asset=SHARE, quantity=1_000, settle_day=TODAY + 2 * (change == "merger"))
    if change == "commitment":
        world.do(CommitUnits(ALICE, SSE, SHARE, 1_000, ""), "alice")
    world.do([trade := by_venue(sold), sold, AllowPartial(ALICE, True), AllowPartial(BOB, True)], "sse", "alice", "bob")
    if change == "part":
        world.do(SettlePart(trade.id, ALICE, SHARE, 600), "alice")
    elif change == "merger":
        reorganise(world, MANDATORY["merger"])
    assert [seen(world, InstructionReasons, "instruction_reasons", made.id).short for made in (trade, sold)] == [(), ()]


def test_a_hold_through_a_linked_side_is_penalised_once():
    world = fails.market()
    sold, paid = both_sides(**SHARES, calendar="TARGET", settle_day=TODAY)
    world.do([SetVenue(CSDC, SHARE, SSE, True), by_venue(sold)], "csdc", "sse")
    world.do([sold, paid, SetHold(sold.id, ALICE, True)], "alice", "bob")
    world.pass_days(1)
    assert fails.charges(world) == [(0, ALICE, 50, "paid")]


# Netting and defaults


@pytest.mark.parametrize("mode", [NettingMode.BOTH, NettingMode.CASH])
def test_a_cycle_settles_a_trade_once_with_the_sides_that_link_while_it_closes(mode):
    world = house.house(mode, due_per_block=2, alice={BOND: 100}, bob={CASH: 5_000})
    house.join(world, "alice", "bob")
    sides = both_sides(**NETTED)
    world.do([by_venue(sides[0]), sides[0]], "sse", "alice")
    world.do(sides[1], "bob", at_ms=house.CLOSE_MS)
    house.run(world)
    assert [house.is_settled(world, made.id) for made in sides] == [True, True]
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (7, 700)
    audit(world)


def test_sides_link_to_a_novated_trade():
    world, sides = house.cleared(), both_sides(**NETTED)
    world.do(trade := by_venue(sides[0]), "sse")
    house.run(world)
    assert state(world, trade.id).rule == NOVATED
    world.do([*sides, Issue(CASH, BOB, 2_000)], "alice", "bob", "icbc")
    world.pass_days(1)
    assert ([state_of(world, made) for made in sides], world.free("bob", BOND)) == (["linked", "linked"], 7)
    audit(world)


@pytest.mark.parametrize("count", [1, MAX_BARRED])
def test_the_sides_of_a_defaulted_account_do_not_hide_a_sound_one(count):
    world = house.cleared()
    desk = further_account(world)
    barred = [side(desk, BOB, f"D{number}", desk, reference="T", **NETTED) for number in range(count)]
    world.do([JoinMarket(desk, NET, CASH, 0), *barred, sold := sale(**NETTED)], "alice", "desk", "dealer", "sse")
    world.do(DeclareDefault(desk, NET), "dealer")
    world.do(paid := purchase(reference="T", **NETTED), "bob")
    world.pass_days(0.01)
    assert state(world, paid.id).pair == sold.id


# Freezes, expulsions, stops and closed days


def test_a_side_survives_a_freeze_of_its_omnibus_account_or_gives_a_task():
    world = with_customer()
    hers = open_sub(world)
    world.do(sold := side(BROKER, BOB, "S", hers), "broker")
    world.do(freeze := by_authority(power=Power.FREEZE, account=BROKER, catches_later=True), "regulator", "court")
    world.judged(side(BOB, BROKER, "P", BROKER), "bob")
    world.do(release(freeze), "regulator", "court")
    assert state_of(world, sold) in ("waiting", "matched", "rejected")


def test_the_side_of_an_expelled_customer_does_not_match():
    world = with_customer(council())
    world.do(side(BROKER, BOB, "S", open_sub(world)), "broker")
    enact(world, ExpelMember(CAROL))
    world.do(paid := side(BOB, BROKER, "P", BROKER), "bob")
    assert (state_of(world, paid), bought(world)) == ("waiting", 0)
    audit(world)


def test_a_rejected_side_outlasts_a_stop_as_a_waiting_one_does():
    world = founded()
    world.do([waiting := sale("W", quantity=9), sold := sale(), Cancel(sold.id, BOB)], "alice", "bob")
    deadline_ms = state(world, sold.id).deadline_ms
    stop = StopMarket(account("regulator"), account("court"), salt(), deadline_ms + DAY_MS // 2)
    world.do(stop, "regulator", "court", at_ms=deadline_ms - 2 * DAY_MS)
    world.pass_days(2.6)
    assert (state_of(world, waiting), state_of(world, sold)) == ("waiting", "rejected")


def test_sides_link_to_a_trade_whose_settlement_date_was_closed():
    world, sides = with_venue(), both_sides(calendar="TARGET")
    world.do([calendar(), by_venue(sides[0]), sides[0]], "operator", "sse", "alice")
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 2, "Typhoon"), "operator")
    world.do(sides[1], "bob")
    assert (bought(world), [state(world, made.id).final.time_ms for made in sides]) == (7, [at(TODAY + 3, 14)] * 2)


def test_an_evening_blotter_links_to_the_trade_that_settled_that_day():
    world, sold = with_venue(), sale(reference="T", calendar="TARGET", settle_day=TODAY)
    world.do([calendar(), by_venue(sold)], "operator", "sse")
    world.pass_days(0.75)
    world.do(sold, "alice")
    assert state_of(world, sold) == "linked"


# Corporate actions


def assert_lateness_changes_nothing(world, days, **terms):
    """Compare a timely match with late ones: after a wait, after a rejection, and of two late sides."""
    sold, paid = both_sides(**terms)
    results = []
    for early, late in (
        ([sold, paid], []),
        ([sold], [paid]),
        ([paid, Cancel(paid.id, ALICE)], [sold, correction(paid)]),
        ([], [paid, sold]),
    ):
        twin = copy(world)
        for operations, pause_days in (early, days), (late, sold.settle_day - TODAY - days + 3):
            for operation in operations:
                twin.do(operation, "alice", "bob")
            audit(twin)
            twin.pass_days(pause_days)
        results.append(holdings(twin))
    world.pass_days(sold.settle_day - TODAY + 3)
    assert results == [results[0]] * 4 != [holdings(world)] * 4


@pytest.mark.quick_cases("merger")
@pytest.mark.parametrize("kind", [kind for kind in REORGANISATIONS if kind != "lapse_of_rights"])
def test_a_late_match_delivers_what_a_timely_one_does(kind):
    world = with_outturns(market())
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE))
    announce(world, REORGANISATIONS[kind])
    assert_lateness_changes_nothing(world, 2.2, **SHARES, settle_day=TODAY + 3)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["merger", "spin_off"])
def test_a_late_match_follows_the_split_and_the_dividend_of_an_outturn(kind):
    world = with_outturns(market())
    announce(world, MANDATORY[kind], 1)
    announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE), 2)
    dates = {"record_day": TODAY + 3, "payment_day": TODAY + 4}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=NEW_SHARE, **dates))
    assert_lateness_changes_nothing(world, 4.2, **SHARES, settle_day=TODAY + 5)


@pytest.mark.slow
@pytest.mark.parametrize("event", ["coupon", "redemption", "rights"])
def test_a_late_match_keeps_its_income(event):
    world = with_outturns(market())
    if event == "redemption":
        called(world)
    elif event == "rights":
        fund(world, announced(world, kind=ActionKind.RIGHTS, money=NEW_SHARE))
    else:
        fund(world, announced(world))
    assert_lateness_changes_nothing(world, 2.2, quantity=100, settle_day=TODAY)


def test_a_late_match_of_lapsed_rights_is_refused():
    world, (sold, paid) = with_outturns(market()), both_sides(**SHARES)
    world.do(sold, "alice")
    reorganise(world, MANDATORY["lapse_of_rights"])
    world.refuse("bad_value_date", paid, "bob")
    audit(world)


@pytest.mark.quick_cases("3-merger")
@pytest.mark.parametrize("kind", [kind for kind in MANDATORY if kind != "lapse_of_rights"])
@pytest.mark.parametrize("days", [0, 3])
def test_late_sides_link_to_a_transformed_trade(kind, days):
    world, sides = with_share_venue(), both_sides(**SHARES)
    world.do(by_venue(sides[0]), "sse")
    reorganise(world, MANDATORY[kind])
    world.pass_days(days)
    world.do(sides, "alice", "bob")
    assert [state_of(world, made) for made in sides] == ["linked", "linked"]
    audit(world)


def test_late_sides_affirm_a_transformed_trade():
    world, sides = with_share_venue("carol"), both_sides(**SHARES)
    world.do(by_venue(sides[0]), "sse")
    reorganise(world, MANDATORY["split"])
    world.do(sides, "alice", "bob")
    world.pass_days(3)
    assert world.free("bob", SHARE) == 200


def close_register(world):
    """A stop over a tender's record date keeps the share's register closed for a grace period."""
    announce(world, VOLUNTARY["tender"])
    world.do(StopMarket(account("regulator"), account("court"), salt(), at(TODAY + 1, 1)), "regulator", "court")
    world.pass_days(1.05)
    world.refuse("register_closed", Transfer(ALICE, BOB, SHARE, 1), "alice")


@pytest.mark.parametrize("rules_version", [7, 8])
def test_a_trade_with_a_reference_can_be_cancelled_while_its_register_is_closed(rules_version):
    world, (sold, paid) = market(rules_version=rules_version), both_sides(**SHARES)
    world.do([sold, paid], "alice", "bob")
    close_register(world)
    world.do([Cancel(sold.id, ALICE), Cancel(paid.id, BOB)], "alice", "bob")


def test_tasks_and_breaks_are_shown_while_a_register_is_closed():
    world = with_share_venue()
    world.do([by_venue(sale(reference="T", **SHARES)), sale(reference="T", asset=SHARE)], "sse", "alice")
    world.do(
        [paid := purchase(reference="U", **SHARES), Cancel(paid.id, ALICE), purchase("Q", **SHARES)], "bob", "alice"
    )
    close_register(world)
    audit(world)
    assert "correct_instruction" in set(tasks(world, ALICE)) & set(tasks(world, BOB))


# Retention


@pytest.mark.slow
@pytest.mark.parametrize("is_rejected", [False, True])
def test_a_forward_side_keeps_its_dividend_and_split_beyond_the_retention_period(is_rejected):
    world, (sold, paid) = with_outturns(market(retention_days=1)), both_sides(**SHARES, settle_day=TODAY + 85)
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE))
    world.do([sold, *[replace(paid, reference="U"), Cancel(paid.id, ALICE)] * is_rejected], "alice", "bob")
    reorganise(world, MANDATORY["split"])
    world.pass_days(82)
    world.do(correction(paid) if is_rejected else paid, "bob")
    world.pass_days(5)
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (200, 41_500)


@pytest.mark.parametrize("days", [2, 8])
def test_an_open_forward_trade_keeps_its_key_beyond_the_duplicate_window(days):
    world, day = with_venue(retention_days=1, duplicate_window_days=5), TODAY + days + 2
    world.do([venue_trade(settle_day=day), sale(settle_day=day)], "sse", "alice")
    world.pass_days(days)
    world.judged(purchase(reference="T", settle_day=day), "bob")
    assert bought(world) == 7


def test_a_conflict_with_a_retired_trade_can_be_ended():
    world = with_venue(retention_days=1)
    world.do([venue_trade(), sold := sale(reference="T", price=690)], "sse", "alice")
    world.pass_days(7)
    audit(world)
    for operation in correction(sale(reference="T")), Cancel(sold.id, ALICE):
        world.judged(operation, "alice")
    assert tasks(world, ALICE) == []


# Closed networks


@pytest.mark.parametrize("is_linked", [False, True])
def test_a_side_hides_its_fee_from_the_counterparty(is_linked):
    world, trade = with_venue(), venue_trade(leg("bob", "sse", CASH, 3))
    paid = replace(purchase(reference="T" * is_linked), legs=trade.legs, leg_count=3)
    world.do([trade, paid], "sse", "bob")
    close(world)
    for made in trade, paid:
        assert [line.amount for line in seen(world, InstructionStatement, "instruction", made.id).legs] == [7, 700]


def test_a_linked_side_does_not_show_the_other_firms_fee():
    world, trade = with_venue(), venue_trade(leg("bob", "sse", CASH, 3))
    world.do([trade, sold := sale(reference="T")], "sse", "alice")
    close(world)
    assert [line.amount for line in seen(world, InstructionStatement, "instruction", sold.id).legs] == [7, 700]
    with pytest.raises(NoView):
        seen(world, InstructionStatement, "instruction", sold.id, reader="dave")


# Accounts that are registered later


def with_unregistered_account(**settings):
    world = with_venue(**settings)
    desk = world.open("alice", "desk")
    world.do([Transfer(ALICE, desk, BOND, 100), AuthoriseVenue(desk, SSE, True)], "alice", "desk")
    return world, desk


@pytest.mark.parametrize("rules_version", [7, 8])
def test_equal_sides_match_although_an_account_was_registered_between_them(rules_version):
    world, desk = with_unregistered_account(rules_version=rules_version)
    world.do(side(BOB, desk, "P", desk), "bob")
    register(world, "desk", desk)
    world.do(side(desk, BOB, "S", desk), "alice", "desk")
    assert bought(world) == 7


def test_a_trade_settles_once_although_its_account_was_registered_before_the_sides():
    world, desk = with_unregistered_account()
    sides = [side(desk, BOB, "S", desk, reference="T"), side(BOB, desk, "P", desk, reference="T")]
    world.do(by_venue(sides[0]), "sse")
    world.judged(RegisterAccount(desk, ALICE, CSDC, Tier.INVESTOR, AccountKind.OWN), "alice", "desk", "csdc")
    world.judged(sides, "bob", "desk")
    assert bought(world) == 7


@pytest.mark.parametrize("page_rows", [1, 128])
@pytest.mark.parametrize("names_account", [False, True])
def test_waiting_sides_find_the_trade_of_an_account_that_is_registered(monkeypatch, page_rows, names_account):
    monkeypatch.setattr(rekeying, "PAGE_ROWS", page_rows)
    world, desk = with_unregistered_account()
    sold = side(desk, BOB, "S", desk, reference="T")
    trade = max((by_venue(sold) for _ in range(64)), key=lambda made: made.id)
    sides = [purchase(reference="T"), *[sale(seller=desk, reference="T")] * names_account]
    world.do([trade, *sides], "sse", "bob", *["alice"] * names_account)
    register(world, "desk", desk)
    assert (bought(world), {state_of(world, made) for made in sides}) == (7, {"linked"})
    audit(world)


def registration(identifier, owner=ALICE):
    return RegisterAccount(identifier, owner, CSDC, Tier.INVESTOR, AccountKind.OWN)


def in_one_block(world, *operations):
    """Send each operation in a transaction of its own, and return the titles of the results."""
    names = {ALICE: "alice", BOB: "bob", SSE: "sse"}
    signers = [["alice", "desk", "csdc"] if isinstance(x, RegisterAccount) else [names[x.by]] for x in operations]
    signed = [world.signed(each, *by) for each, by in zip(operations, signers, strict=True)]
    return [receipt.reason.title for receipt in world.block(*signed)]


@pytest.mark.parametrize("names_account", [False, True])
def test_sides_find_their_trade_in_the_block_that_registers_its_account(names_account):
    world, desk = with_unregistered_account()
    trade = by_venue(sale(seller=desk, reference="T"))
    sides = both_sides(seller=desk if names_account else ALICE)
    assert in_one_block(world, trade, registration(desk), *sides) == ["ok"] * 4
    assert (bought(world), {state_of(world, made) for made in sides}) == (7, {"linked"})
    audit(world)


def test_sides_find_their_trade_before_the_pass_reaches_it(monkeypatch):
    monkeypatch.setattr(rekeying, "PAGE_ROWS", 1)
    world, desk = with_unregistered_account()
    trades = [by_venue(sale(seller=desk, reference=name)) for name in "TUV"]
    world.do(trades, "sse")
    register(world, "desk", desk)
    last = max(trades, key=lambda made: made.id).reference
    world.do([sale(reference=last), purchase(reference=last)], "alice", "bob")
    assert bought(world) == 21


def test_a_venue_does_not_repeat_a_pair_in_the_block_that_registers_its_account():
    world, desk = with_unregistered_account()
    sides = [side(desk, BOB, "S", desk, reference="T"), side(BOB, desk, "P", desk, reference="T")]
    world.do(sides, "bob", "desk")
    assert in_one_block(world, registration(desk), by_venue(sides[0])) == ["ok"] * 2
    assert bought(world) == 7


def test_a_side_with_too_many_former_keys_is_refused_until_the_pass_ends(monkeypatch):
    monkeypatch.setattr(former_keys, "MAX_FORMER_STEPS", 1)
    world, desk = with_unregistered_account(rules_version=8)
    world.do(by_venue(sale(seller=desk, reference="T")), "sse")
    assert in_one_block(world, registration(desk), sale(reference="T")) == ["ok", "not_permitted"]
    world.do(both_sides(), "alice", "bob")
    assert bought(world) == 7


def test_the_registration_of_an_unused_account_causes_no_search(monkeypatch):
    monkeypatch.setattr(former_keys, "MAX_FORMER_STEPS", 0)
    world, desk = with_unregistered_account()
    assert in_one_block(world, sale(reference="T"), registration(desk), purchase(reference="T")) == ["ok"] * 3
    assert bought(world) == 7


def test_the_pass_lists_an_open_trade_in_which_the_account_only_receives():
    world, desk = with_unregistered_account()
    sides = [replace(made, legs=(Leg(BOB, desk, BOND, 7),), leg_count=1) for made in both_sides()]
    world.do(by_venue(sides[0]), "sse")
    register(world, "desk", desk)
    world.do(sides, "alice", "bob")
    assert bought(world) == -7


def test_the_hold_of_an_account_with_other_keys_stops_its_firms_venue_trade():
    world = with_venue()
    desk = further_account(world)
    world.do([sold := side(desk, BOB, "S", reference="T"), SetHold(sold.id, desk, True)], "alice", "desk")
    world.do(trade := venue_trade(), "sse")
    assert (bought(world), state_of(world, sold)) == (0, "linked")
    world.do(SetHold(trade.id, ALICE, False), "alice")
    assert bought(world) == 7


def test_a_rejection_within_one_firm_gives_the_other_account_a_task():
    world = with_customer(with_venue())
    hers = open_sub(world)
    legs = Leg(hers, BROKER, BOND, 7), Leg(BROKER, hers, CASH, 700)
    sold = replace(side(hers, BROKER, "S", reference="T"), legs=legs)
    world.do([trade := by_venue(sold), sold], "sse", "broker")
    world.do(Cancel(trade.id, BROKER), "broker")
    [task] = seen(world, Tasks, "tasks", BROKER, reader="broker").lines
    assert (state_of(world, sold), task.what, task.account) == ("rejected", "correct_instruction", hers)


@pytest.mark.parametrize("rules_version", [7, 8])
@pytest.mark.parametrize("is_held", [False, True])
def test_a_side_that_cannot_be_linked_matches_nothing_else(rules_version, is_held):
    world, paid = with_venue("alice", rules_version=rules_version), purchase(reference="T")
    grant(world, LimitKind.COUNTERPARTY, "alice", "bob", CASH, 699)
    world.do([paid, SetHold(paid.id, BOB, is_held)], "bob")
    world.do(trade := venue_trade(), "sse")
    world.rules_version = 8
    world.block()
    world.refuse("over_limit", correction(paid), "bob")
    grant(world, LimitKind.COUNTERPARTY, "alice", "bob", CASH, 1_400)
    world.do(sale(), "alice")
    assert (state_of(world, paid), state(world, trade.id).holds) == ("conflicting", is_held)
    [task] = [each for each in seen(world, Tasks, "tasks", BOB).lines if each.reference == paid.id]
    assert "could not be linked" in task.sentence
    audit(world)
    world.do([correction(paid), SetHold(paid.id, BOB, False)], "bob")
    assert (state_of(world, paid), bought(world)) == ("linked", 7)


# The upgrade


def test_a_side_of_a_forgotten_trade_needs_an_equal_common_reference():
    world = with_venue(rules_version=7, retention_days=1)
    world.do([venue_trade(), sale()], "sse", "alice")
    world.pass_days(7)
    world.rules_version = 8
    world.block()
    world.refuse("before_window", purchase(reference="T"), "bob")


def test_the_cost_of_a_pass_includes_its_searches():
    def cost(trade_count):
        world = with_venue(rules_version=7)
        world.do([sale(reference="T", price=690), *(venue_trade() for _ in range(trade_count))], "alice", "sse")
        books, place = world.books, replace(world.place, rules_version=8, height=world.place.height + 1)
        assert rekeying.begin_matching_upgrade(books, place)
        return rekeying.rekey_instructions(books, place, bytes(32))

    assert cost(9) - cost(1) == 3  # Each trade costs three steps of an eighth.


@pytest.mark.parametrize("kind", ["split", "merger"])
@pytest.mark.parametrize("days", [0, 3], ids=["open", "settled"])
def test_a_trade_of_version_7_keeps_its_key_through_a_reorganisation(kind, days):
    world, sides = with_share_venue(rules_version=7), both_sides(**SHARES)
    world.do(by_venue(sides[0]), "sse")
    world.rules_version = 8
    reorganise(world, MANDATORY[kind])
    world.pass_days(days)
    world.do(sides, "alice", "bob")
    world.pass_days(3)
    assert (world.free("bob", NEW_SHARE), [state_of(world, made) for made in sides]) == (
        42 * (kind == "merger"),
        ["linked", "linked"],
    )


def test_a_side_links_to_a_partly_settled_trade_of_version_7():
    world, trade = with_venue(rules_version=7), venue_trade(settle_day=TODAY)
    world.do([trade, AllowPartial(ALICE, True), AllowPartial(BOB, True)], "sse", "alice", "bob")
    world.rules_version = 8
    world.do(SettlePart(trade.id, ALICE, BOND, 3), "alice")
    world.do(sold := sale(reference="T", settle_day=TODAY), "alice")
    assert state_of(world, sold) == "linked"


def test_a_trade_that_was_open_at_the_upgrade_is_not_repeated_after_it_retires():
    world = with_venue(rules_version=7)
    world.set_parameters(retention_days=1)
    world.do(venue_trade(), "sse")
    world.rules_version = 8
    world.pass_days(7)
    world.judged(both_sides(), "alice", "bob")
    assert bought(world) == 7


@pytest.mark.quick_cases("split")
@pytest.mark.parametrize("obstacle", ["backlog", "stop", "closed register", "split"])
def test_the_upgrade_matches_waiting_sides_by_firm_after_an_obstacle(obstacle):
    world = with_customer(market(rules_version=7, due_per_block=4))
    hers, terms = open_sub(world), {"asset": SHARE, "settle_day": TODAY + 40}
    sales = [side(hers, BOB, f"S{units}", hers, units, **terms) for units in range(1, 4)]
    purchases = [side(BOB, BROKER, f"P{units}", BROKER, units, **terms) for units in range(1, 4)]
    world.do([*sales, *purchases], "broker", "bob")
    if obstacle == "stop":
        world.do(StopMarket(account("regulator"), account("court"), salt(), at(TODAY + 1)), "regulator", "court")
    elif obstacle == "closed register":
        close_register(world)
    elif obstacle == "split":
        announce(world, MANDATORY["split"])
        world.wait_until(at(TODAY + 1))
    world.rules_version = 8
    world.block()
    world.pass_days(35)
    assert [state(world, made.id).pair for made in sales] == [made.id for made in purchases]
    units = [world.row(LegRow, made.id + bytes(4)).amount for made in sales]
    assert units == ([2, 4, 6] if obstacle == "split" else [1, 2, 3])
    audit(world)


# Many instructions with one trade key


@pytest.mark.slow
def test_a_pair_is_found_among_many_sides_with_its_key():
    world = with_venue()
    *others, sold = sorted(
        (sale(f"S{number}", reference="T") for number in range(MAX_CANDIDATES + 1)), key=lambda x: x.id
    )
    world.do([sold, purchase(reference="T")], "alice", "bob")
    world.do([sale(made.own_reference, reference="T", quantity=1) for made in others], "alice")
    world.judged(venue_trade(), "sse")
    assert bought(world) == 7


@pytest.mark.slow
def test_a_venues_trades_stay_within_the_effort_of_a_transaction(monkeypatch):
    world, efforts, add = with_venue(), [0], WorkMeter.add
    world.do([venue_trade() for _ in range(MAX_CANDIDATES)], "sse")
    sides = [sale(f"S{number}", reference="T", price=690) for number in range(MAX_CANDIDATES)]
    world.block(*(world.signed(made, "alice") for made in sides))

    def record(meter, work):
        add(meter, work)
        efforts.append(meter.work)

    monkeypatch.setattr(WorkMeter, "add", record)
    world.block(world.signed([venue_trade(), venue_trade()], "sse"))
    assert 0 < max(efforts) <= MAX_EFFORT


@pytest.mark.skipif(not core.compiled, reason="the reference core runs more in Python")
def test_an_affirmation_of_a_conflicting_side_runs_in_python_only_with_a_surcharge():
    world = with_venue()
    world.do([venue_trade(), sold := sale(reference="T", price=690)], "sse", "alice")
    world.do(affirm(sold, "alice"), "alice")
    assert state_of(world, sold) == "conflicting"


# All together


def draw_limit(rng, sellers):
    kind, seller = rng.choice(list(LimitKind)), rng.choice((BROKER, BROKER, *sellers))
    limited, other, asset = rng.choice(((seller, BOB, BOND), (seller, BOB, SHARE), (BOB, seller, CASH)))
    grantor = (account("icbc"), SSE, other, limited)[kind]
    return SetLimit(grantor, limited, kind, asset, rng.choice((20, 300, 10**6, 10**6)))


def incur_debt(world, debtor):
    """The account buys Bob's bonds ex-dividend and gives them back, so it owes a dividend that it does not get."""
    limits = [SetLimit(x, x, LimitKind.TRUST, asset, 10**6) for x in (BOB, debtor) for asset in (BOND, CASH)]
    bought_ex = Issue(CASH, debtor, 1), Transfer(BOB, debtor, BOND, 900), Transfer(debtor, BOB, CASH, 1)
    world.do([*limits, *bought_ex], "bob", "broker", "icbc")
    world.do(Transfer(debtor, BOB, BOND, 900), "broker")


def draw_operation(rng, world, sellers, entered):
    if rng.random() < 0.08:
        return draw_limit(rng, sellers)
    if rng.random() < 0.05 and (debts := list(world.books.rows(Obligation))):
        debt_key, debt = rng.choice(debts)
        return [Issue(debt.asset, debt.debtor, 1), PayObligation(debt.debtor, debt_key[1:33], debt.asset, 1)]
    if not entered or rng.random() < 0.6:
        seller, own = rng.choice(sellers), f"R{len(entered)}"
        terms = {
            "asset": rng.choice((BOND, SHARE)),
            "price": rng.choice((70, 70, 70, 71)),
            "tolerance": rng.choice((0, 1)),
            "reference": rng.choice(("", "T", f"U{len(entered) // 8}", f"U{len(entered) // 8}")),
            "trade_day": rng.choice((TODAY, *[world.now_ms // DAY_MS] * 3)),
        }
        terms["settle_day"] = terms["trade_day"] + 1
        sold = side(rng.choice(sellers), BOB, own, seller, **terms)
        paid = side(BOB, rng.choice((seller, BROKER, BROKER, b"")), own, seller, **terms)
        made = rng.choice((sold, sold, paid, paid, by_venue(sold), replace(rng.choice((sold, paid)), own_reference="")))
        if rng.random() < 0.15:
            made = replace(made, leg_count=3, legs=(*made.legs, Leg(rng.choice((BOB, CAROL, *sellers)), SSE, CASH, 1)))
        entered.append(made)
        return made
    made, other = rng.choices(entered[-10:], k=2)
    party = rng.choice((made.by, BOB, made.legs[0].giver))
    return rng.choice(
        (
            *[Affirm(made.id, party, made.digest, rng.random() < 0.3), Cancel(made.id, party)] * 2,
            replace(correction(other), instruction=made.id, by=made.by, counterparty=b""),
            correction(made),
            SetHold(made.id, party, rng.random() < 0.6),
            SettlePart(made.id, party, made.legs[0].asset, 2),
            LockInstruction(made.id, party),
            Settle(made.id, party),
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, 2, 3])
def test_random_sides_keep_both_cores_the_index_and_the_views_in_order(seed):
    rng, entered, states = random.Random(seed), [], set()
    world = with_customer(with_share_venue("bob", "broker", rules_version=8 - seed % 2))
    world.set_parameters(retention_days=1, duplicate_window_days=3)
    desk, signers = world.open("broker", "desk"), ("broker", "bob", "sse", "desk", "icbc")
    sellers = [BROKER, open_sub(world), open_sub(world, DAVE), desk]
    world.do([Issue(asset, each, 200) for asset in (BOND, SHARE) for each in sellers], "issuer")
    world.do([AllowPartial(each, True) for each in (BOB, *sellers)], *signers)
    announce(world, rng.choice(list(MANDATORY.values())), 1)
    world.do(Issue(CASH, account("issuer"), 10**6), "icbc")
    days = {"ex_day": TODAY + 1, "record_day": TODAY + 1, "payment_day": TODAY + 2}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, **days), 10**5)
    for number in range(16):
        world.block(*(world.signed(draw_operation(rng, world, sellers, entered), *signers) for _ in range(20)))
        world.pass_days(0.3)
        if number == 2:
            world.rules_version = 8
        elif number == 4:
            incur_debt(world, sellers[2])
            world.do(RegisterAccount(desk, BROKER, CSDC, Tier.BROKER, AccountKind.OWN), "broker", "desk", "csdc")
        elif number % 4 == 3:
            audit(world)
            states |= {state_of(world, made) for made in entered if world.row(InstructionRow, made.id)}
    assert states >= {"waiting", "matched", "linked", "conflicting", "rejected"}
    assert any(row.debtor == sellers[2] for _, row in world.books.rows(Obligation))
    assert any(row.peak for kind in LimitKind for _, row in world.books.rows(LimitRow, bytes((kind,)) + BROKER))
