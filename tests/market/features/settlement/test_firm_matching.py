"""Matching from rules version 8 on: by firm, with links, conflicts, rejections and late sides."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.rows import REPEATS_TRADE, InstructionRow, legs_of
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.market.features.settlement.views.own_references import has_retired_side
from p2pledger.primitives.chain.transactions import Issue, decode_operation
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import (
    AuthoriseVenue,
    Cancel,
    SetHold,
)
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.matching import Affirmation, TradeBreaks
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.corporate_actions.reorganising import Kind, announce, outturn, terms_of, with_outturns
from tests.market.features.corporate_actions.servicing import announced, fund, market
from tests.market.features.parties.customers import BOB, BROKER, CAROL, open_sub, owned, with_customer
from tests.market.features.settlement.sides import (
    ALICE,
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
from tests.market.market_world import BOND, CASH, SHARE, account, founded, in_bulk
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, affirm, leg, state


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("is_sent_by_broker", [False, True])
def test_the_buyer_needs_to_know_only_the_broker(order, is_sent_by_broker):
    world = with_customer()
    hers = open_sub(world)
    sold = side(BROKER if is_sent_by_broker else hers, BOB, "S", hers, reference="T", tolerance=2)
    paid = side(BOB, BROKER, "P", BROKER, price=702, tolerance=2)
    for made, signer in [(sold, "broker"), (paid, "bob")][::order]:
        assert in_bulk(world, made, signer)
    assert (state(world, paid.id).counterparty, legs_of(world.books, paid.id)[0].giver) == (sold.by, hers)
    world.refuse("identifier_used", replace(paid, salt=bytes(16)), "bob")
    assert (bought(world), owned(world), owned(world, CASH)) == (7, 393, 700)


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("is_one_block", [False, True])
def test_a_booking_enters_once_from_the_broker_and_its_sub_account(order, is_one_block):
    world = with_customer()
    hers = open_sub(world)
    sides = side(BROKER, BOB, "S", hers), replace(side(hers, BOB, "S", hers), salt=bytes(16))
    first, repeat = (world.signed(made, "broker") for made in sides[::order])
    receipts = world.block(first, repeat) if is_one_block else world.block(first) + world.block(repeat)
    assert [each.reason.title for each in receipts] == ["ok", "identifier_used"]


def test_a_broker_and_its_customer_may_use_one_reference_for_equal_trades():
    world = with_customer()
    for seller in BROKER, open_sub(world):
        world.do(made := side(seller, BOB, "1", seller), "broker")
        assert state_of(world, made) == "waiting"


def test_version_7_seeks_a_repeat_under_its_sender_alone():
    world = with_customer(founded(rules_version=7))
    hers = open_sub(world)
    for by in BROKER, hers:
        assert in_bulk(world, side(by, BOB, "S", hers), "broker")


def test_a_side_that_the_broker_sent_is_affirmed_for_its_sub_account():
    world = with_customer()
    hers, paid = open_sub(world), side(BOB, BROKER, "P", BROKER, price=707)
    world.do([side(BROKER, BOB, "S", hers), paid], "broker", "bob")
    answer = seen(world, Affirmation, "affirmation", paid.id, hers, "S", "", b"", reader="broker")
    world.do(decode_operation(answer.operation), "broker")
    assert (bought(world), owned(world, CASH)) == (7, 707)


def test_only_the_other_party_is_asked_to_cancel():
    world = with_customer()
    sold = side(BROKER, BOB, "S", open_sub(world))
    world.do([sold, side(BOB, BROKER, "P", BROKER), Cancel(sold.id, BROKER)], "broker", "bob")
    assert not seen(world, Tasks, "tasks", BROKER, reader="broker").lines
    assert tasks(world, BOB) == ["cancel"]


def test_a_hold_of_the_firm_stops_a_venue_trade_of_its_account_with_other_keys():
    world = with_venue()
    second = world.open("broker", "second")
    registration = RegisterAccount(second, BROKER, account("csdc"), Tier.BROKER, AccountKind.OWN)
    world.do([registration, AuthoriseVenue(second, account("sse"), True)], "broker", "second", "csdc")
    world.do(Issue(BOND, second, 7), "issuer")
    sold = side(BROKER, BOB, "S", second, reference="T")
    world.do([sold, SetHold(sold.id, BROKER, True)], "broker")
    world.do(trade := replace(venue_trade(), legs=sold.legs), "sse")
    assert (bought(world), state_of(world, sold)) == (0, "linked")
    world.do(SetHold(trade.id, second, False), "broker", "second")
    assert bought(world) == 7


def test_a_hold_of_the_named_account_passes_to_the_chosen_one():
    world = with_customer()
    hers, paid = open_sub(world), side(BOB, BROKER, "P", BROKER)
    world.do([paid, SetHold(paid.id, BROKER, True)], "bob", "broker")
    assert in_bulk(world, side(hers, BOB, "S", hers), "broker")
    assert bought(world) == 0
    world.do(SetHold(paid.id, hers, False), "broker")
    assert bought(world) == 7


def test_a_side_without_a_counterparty_matches_the_other_deliverers():
    world = founded()
    world.do([sale(), side(BOB, b"", "P")], "alice", "bob")
    assert (tasks(world, ALICE), tasks(world, BOB), bought(world)) == ([], [], 7)


def test_a_party_can_withdraw_until_the_other_deliverers_are_bound():
    world = founded()
    world.do([sold := sale(seller=CAROL), paid := purchase(seller=CAROL)], "alice", "bob")
    world.do(Cancel(paid.id, BOB), "bob")
    assert (state(world, sold.id).is_open, tasks(world, ALICE), tasks(world, BOB)) == (False, ["cancel"], [])


@pytest.mark.parametrize("rules_version", [8, 9])
@pytest.mark.parametrize("position", [0, 1, 2])
def test_blotters_and_a_venue_settle_a_trade_once_in_any_order(position, rules_version):
    world, trade = with_venue(rules_version=rules_version), venue_trade(leg("bob", "sse", CASH, 3))
    entries = [(sale(reference="T"), "alice"), (purchase(reference="T"), "bob")]
    for made, signer in (*entries[:position], (trade, "sse"), *entries[position:]):
        world.do(made, signer)
    assert (state(world, trade.id).rule == REPEATS_TRADE) == (is_dropped := (position, rules_version) == (2, 8))
    assert {state_of(world, made) for made, _ in entries} == {"matched" if is_dropped else "linked"}
    assert (bought(world), world.free("sse", CASH)) == (7, 0 if is_dropped else 3)
    assert all(state(world, made.id).final.height for made, _ in entries)


def test_sides_that_differ_from_their_trade_do_not_match_each_other():
    world = with_venue()
    world.do(venue_trade(), "sse")
    world.do([sold := sale(reference="T", price=690), purchase(reference="T", price=690)], "alice", "bob")
    [found] = seen(world, TradeBreaks, "trade_breaks", ALICE, b"").lines
    assert [(x.field, x.ours, x.theirs) for x in found.differences] == [("amounts", "6.90", "7.00")]
    assert tasks(world, ALICE) == ["correct_instruction"]
    world.refuse("not_matched", SetHold(sold.id, ALICE, True), "alice")
    world.refuse("ambiguous_affirmation", replace(affirm(sold, "bob"), separate=True), "bob")
    world.do([correction(sale(reference="T")), SetHold(sold.id, ALICE, True)], "alice")
    assert bought(world) == 0
    world.do(SetHold(sold.id, ALICE, False), "alice")
    assert bought(world) == 7


def test_a_second_own_reference_is_a_separate_side_that_no_bare_affirmation_matches():
    world = with_venue()
    world.do([venue_trade(), sale(reference="T"), again := sale("S2", reference="T")], "sse", "alice")
    assert (state_of(world, again), tasks(world, BOB)) == ("waiting", ["compare"])
    world.refuse("ambiguous_affirmation", affirm(again, "bob"), "bob")
    assert bought(world) == 7


def test_different_common_references_are_never_paired():
    world = founded()
    world.do([sold := sale(reference="T"), purchase(reference="U")], "alice", "bob")
    assert not seen(world, TradeBreaks, "trade_breaks", ALICE, b"").lines
    world.refuse("ambiguous_affirmation", affirm(sold, "bob"), "bob")


@pytest.mark.parametrize(("fees", "bonds"), [((), 7), ((leg("bob", "sse", CASH, 3),), 0)])
def test_a_link_affirms_only_what_the_side_states(fees, bonds):
    world = with_venue("alice")
    world.do([venue_trade(*fees), purchase(reference="T")], "sse", "bob")
    assert bought(world) == bonds


def test_a_side_is_compared_with_the_whole_of_a_partly_settled_trade():
    world, trade = with_venue(), venue_trade(settle_day=TODAY)
    part = SettlePart(instruction=trade.id, by=ALICE, asset=BOND, quantity=3)
    world.do([trade, AllowPartial(ALICE, True), AllowPartial(BOB, True), part], "sse", "alice", "bob")
    sides = [make(reference="T", settle_day=TODAY) for make in (sale, purchase)]
    world.do(sides, "alice", "bob")
    assert ([state_of(world, made) for made in sides], bought(world)) == (["linked", "linked"], 7)


def test_a_trade_key_outlives_its_trade_for_the_duplicate_window():
    world = with_venue(retention_days=1)
    world.do([venue_trade(), sale(reference="T")], "sse", "alice")
    world.pass_days(7)
    assert not list(world.books.rows(InstructionRow))
    world.refuse("retired", purchase(reference="T"), "bob")
    world.refuse("identifier_used", sale(reference="T"), "alice")
    world.pass_days(40)
    assert not list(world.books.rows(KeyedInstruction))


def test_a_rejected_side_stays_until_it_is_sent_to_the_right_firm():
    world = founded(retention_days=1)
    world.do([wrong := side(ALICE, CAROL, "S"), Cancel(wrong.id, CAROL)], "alice", "carol")
    world.pass_days(5)
    assert (state_of(world, wrong), tasks(world, ALICE)) == ("rejected", ["correct_instruction"])
    world.do([correction(sale()), purchase()], "alice", "bob")
    assert (tasks(world, ALICE), bought(world)) == ([], 7)


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_rejection_ends_by_cancellation_or_at_the_deadline(is_cancelled):
    world = founded(retention_days=1)
    world.do([sold := sale(reference="T"), Cancel(sold.id, BOB)], "alice", "bob")
    if is_cancelled:
        world.do(Cancel(sold.id, ALICE), "alice")
        world.refuse("instruction_closed", correction(sold), "alice")
    world.pass_days(3 if is_cancelled else 26)
    assert [row for kind in (InstructionRow, Rejection, KeyedInstruction) for row in world.books.rows(kind)] == []


def test_a_side_that_was_linked_to_a_rejected_trade_brings_its_hold_to_the_next():
    world = with_venue("alice")
    world.do([trade := venue_trade(), sold := sale(reference="T"), SetHold(sold.id, ALICE, True)], "sse", "alice")
    world.do(Cancel(trade.id, BOB), "bob")
    assert state_of(world, sold) == "rejected"
    world.do([trade := venue_trade(), purchase(reference="T")], "sse", "bob")
    assert (state(world, sold.id).pair, bought(world)) == (trade.id, 0)


def test_cancelling_a_side_that_an_affirmation_replaced_is_refused():
    world = founded()
    world.do([sold := sale(reference="T"), paid := purchase(reference="T", quantity=9)], "alice", "bob")
    world.do(affirm(sold, "bob"), "bob")
    world.refuse("instruction_closed", Cancel(paid.id, BOB), "bob")


@pytest.mark.parametrize("late", [1, 2])
def test_late_sides_keep_their_bonus_shares_and_dividend(late):
    world = with_outturns(market())
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, payment_day=TODAY + 3))
    announce(world, terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1, 10)))
    sold, paid = (make(asset=SHARE, quantity=100, price=10_000) for make in (sale, purchase))
    world.pass_days(1.4 if late == 2 else 0.1)
    world.do(sold, "alice")
    world.pass_days(1.3)
    world.refuse("bad_value_date", affirm(sold, "bob"), "bob")
    world.do(paid, "bob")
    world.pass_days(5)
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (110, 41_500)


def test_a_forward_trade_matches_after_the_duplicate_window_but_no_new_one_waits():
    world = founded(retention_days=2)
    world.do(sale(quantity=8, settle_day=TODAY + 45), "alice")
    world.pass_days(42)
    world.refuse("before_window", paid := purchase(settle_day=TODAY + 45), "bob")
    world.do([correction(sale(settle_day=TODAY + 45)), paid], "alice", "bob")
    assert bought(world) == 7


def test_open_business_of_version_7_settles_once_after_the_upgrade():
    world = with_customer(with_venue(rules_version=7))
    hers = open_sub(world)
    world.do([side(hers, BOB, "S", hers, 10), side(BOB, BROKER, "P1", BROKER, 10)], "broker", "bob")
    world.do([side(BROKER, BOB, "S2", hers, 100), venue_trade(), sale(reference="T")], "broker", "sse", "alice")
    world.rules_version = 8
    world.do([side(BOB, BROKER, "P2", BROKER, 100), purchase(reference="T")], "bob")
    assert (bought(world), owned(world)) == (117, 290)
    assert not any(row.is_open for _, row in world.books.rows(InstructionRow))


def test_an_own_reference_is_remembered_if_its_identifier_does_not_follow_from_it():
    world = with_customer(founded(retention_days=1))
    hers = open_sub(world)
    world.do([replace(side(hers, BOB, "Fix-1", hers), salt=bytes(16)), side(BOB, BROKER, "p", BROKER)], "broker", "bob")
    world.pass_days(7)
    assert not list(world.books.rows(InstructionRow))
    asked = (BROKER, "FIX-1"), (BROKER, "FIX-2"), (BOB, "FIX-1"), (BOB, "p")
    assert [has_retired_side(world.books, *each) for each in asked] == [True, False, False, False]


def test_a_trade_that_retired_before_the_upgrade_is_not_entered_again():
    world = with_venue(rules_version=7, retention_days=1)
    world.do([venue_trade(), sale("OPEN", quantity=10, reference="U")], "sse", "alice")
    world.pass_days(7)
    world.rules_version = 8
    world.block()
    world.refuse("before_window", sale(reference="T"), "alice")
    world.do(purchase(quantity=10, reference="U"), "bob")
    assert bought(world) == 17
