"""The state that an assessment reads, and the pages of a collection (docs/market/settlement-fails.md).

The market settles at 14:00 and cuts off at 16:00. A day late with 1,000 shares at 50.00 costs a seller 5.00,
and a buyer 2.50.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.exemptions import PastExemption
from p2pledger.market.features.settlement.fails import collection
from p2pledger.market.features.settlement.fails.blame import CoverCheck
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, mandate_id
from p2pledger.market.features.settlement.fails.pricing import reference_price
from p2pledger.market.features.settlement.fails.totals import total_owed
from p2pledger.market.features.settlement.lifecycle import retention
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    Kind,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, DAVE, RULES, SSE, mandate, price, run, sold
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import CASH, DAY_MS, OTHER_CASH, SHARE, account, founded, with_money
from tests.market.small_market import altered
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, marked, matched, settle

OPERATOR, CUT_OFF_MS, EVENING_MS = account("operator"), at(TODAY, 16, ms=999), at(TODAY, 17)
NAMES = "alice", "bob", "carol", "dave", "sse", "csdc", "issuer", "operator", "regulator", "court"
SHARES, PRICE = leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 50_000)
SELLER_PAYS, BUYER_PAYS = (ALICE, BOB, 500), (BOB, ALICE, 250)


def market(hours=None, **terms):
    world = founded(**terms)
    world.do([calendar(**hours or {}), RULES, price("50")], *NAMES)
    return world


def owed(world, until_ms=EVENING_MS):
    run(world, until_ms)
    return sorted((row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Penalty))


def short_buyer(world):
    """Bob cannot pay for all of Alice's 1,000 shares."""
    return sold(world, 1_000, 50_001)


def gift(name="TARGET"):
    made = instruct("alice", [leg("alice", "dave", SHARE, 1)], "dave", calendar=name)
    return [made, affirm(made, "dave")]


# Balances at the cut-off


@pytest.mark.parametrize(
    ("name", "agreed_ms", "expected"),
    [
        pytest.param("TARGET", CUT_OFF_MS, SELLER_PAYS, id="as of the cut-off"),
        pytest.param("LATER", CUT_OFF_MS + 5, BUYER_PAYS, id="after it, in another market"),
    ],
)
def test_a_delivery_after_the_cut_off_makes_a_seller_short_only_if_it_counts_as_of_then(name, agreed_ms, expected):
    world = market({"real_time": True})
    world.do(calendar("LATER", cut_off=1_080, real_time=True), "operator")
    short_buyer(world)
    run(world, CUT_OFF_MS - 1)
    world.do(gift(name), *NAMES, at_ms=agreed_ms)
    world.wait_until(agreed_ms + 1)
    assert (world.free("dave", SHARE), owed(world)) == (1, [expected])


def in_backlog(world, first_ms, operations):
    """A backlog starts at this time, and the operations come ten seconds after the cut-off."""
    crowd(world, first_ms, 3)
    run(world, first_ms - 2)
    world.wait_until(first_ms)
    world.do(operations, *NAMES, at_ms=CUT_OFF_MS + 10_000)


@pytest.mark.parametrize(("ms", "expected"), [(0, SELLER_PAYS), (1, BUYER_PAYS)])
def test_balances_are_followed_while_a_backlog_from_before_the_cut_off_lasts(ms, expected):
    short_buyer(world := market(due_per_block=1))
    in_backlog(world, CUT_OFF_MS + ms, Transfer(ALICE, DAVE, SHARE, 1))
    assert owed(world) == [expected]


def test_a_bar_that_begins_after_the_cut_off_does_not_confirm_a_shortfall_that_a_backlog_has_outlasted():
    sold(world := market(due_per_block=1), 1_001, 1)
    bar = SetPermission(OPERATOR, "bar", Effect.DENY, RoleNumber.ANYBODY, ALICE, (Instruct.code,))
    in_backlog(world, CUT_OFF_MS, [Issue(SHARE, ALICE, 1), bar])
    assert owed(world) == []


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.BOTH], ids=["gross", "netted, without a removal"])
def test_the_first_payer_of_an_exchange_pays_if_both_are_short_at_the_cut_off(mode):
    """The trade is on hold until 15:00. Bob spends a fen after the attempt that finds Alice short."""
    world = market()
    world.do(SetNetting(OPERATOR, "TARGET", mode, (), CASH), "operator")
    swap = matched(world, [PRICE, leg("alice", "bob", OTHER_CASH, 50_000)], calendar="TARGET")
    world.do(SetHold(swap, BOB, True), "bob")
    run(world, at(TODAY, 15))
    world.do(SetHold(swap, BOB, False), "bob")
    world.do(Transfer(BOB, DAVE, CASH, 1), "bob")
    assert [each[:2] for each in owed(world)] == [(BOB, ALICE)]


def test_a_cancellation_in_the_last_block_spares_both_short_sides():
    trade = short_buyer(world := market())
    run(world, CUT_OFF_MS - 1)
    world.do([Transfer(ALICE, DAVE, SHARE, 1), Cancel(trade, ALICE), Cancel(trade, BOB)], *NAMES, at_ms=CUT_OFF_MS)
    assert owed(world) == []


def test_a_fail_between_two_accounts_of_one_party_has_no_penalty_and_no_check():
    desk = further_account(world := market())
    made = instruct("alice", [Leg(ALICE, desk, SHARE, 10), Leg(desk, ALICE, CASH, 1)], calendar="TARGET")
    world.do([made, Affirm(made.id, desk, made.digest)], "alice", "desk")
    assert (owed(world, at(TODAY, 15)), [*world.books.rows(CoverCheck)]) == ([], [])


def test_the_audit_finds_a_check_whose_penalty_is_no_longer_pending():
    short_buyer(world := market())
    run(world, at(TODAY, 15))
    [(key, row)] = world.books.rows(Penalty)
    version = altered(world.version, Penalty.table, key, replace(row, status=PenaltyStatus.LATE).encode())
    assert "settlement: a check of cover has no pending penalty" in check_invariants(version)


@pytest.mark.parametrize(("ms", "is_finished"), [(0, False), (1, True)])
def test_an_ended_exemption_is_kept_while_a_task_is_due_within_a_day(ms, is_finished):
    """The next task is the first check for an outage on Monday next week."""
    world = market({"holidays": range(TODAY, TODAY + 5)})
    until_ms = at(TODAY + 7, 15, ms=999) - DAY_MS - ms
    finished_ms = retention._exemption_finished_ms(world.books, b"", PastExemption(0, until_ms))
    assert finished_ms == (until_ms if is_finished else None)


# Who pays


def test_a_venue_and_a_side_that_both_hold_a_trade_both_pay():
    world, made = market(), instruct("sse", [SHARES, PRICE], origin=Origin.VENUE, calendar="TARGET")
    venue = SetVenue(CSDC, SHARE, SSE, True), AuthoriseVenue(ALICE, SSE, True), AuthoriseVenue(BOB, SSE, True)
    world.do([*venue, made, SetHold(made.id, SSE, True), SetHold(made.id, BOB, True)], *NAMES)
    assert owed(world) == sorted([BUYER_PAYS, (SSE, BOB, 500)])


def test_the_barred_payee_of_a_plain_payment_pays_its_payer():
    matched(world := market(), [replace(PRICE, amount=5_000_000)], calendar="TARGET")
    deny(world, "alice", Instruct)
    assert owed(world) == [(ALICE, BOB, 250)]


def test_a_charge_does_not_turn_a_receiver_free_of_payment_into_a_buyer():
    world, made = (
        market(),
        marked(instruct("alice", [SHARES, leg("bob", "court", CASH, 5)], "bob", calendar="TARGET"), 1),
    )
    world.do([made, affirm(made, "bob"), SetHold(made.id, BOB, True)], *NAMES)
    assert owed(world) == [(BOB, ALICE, 500)]


def test_a_settlement_between_the_cut_off_and_the_assessment_saves_nothing():
    """The market is open around the clock."""
    trade = sold(world := market({"opening": 0, "cut_off": 1_440}), 2_000, 1)
    run(world, at(TODAY + 1, ms=-1))
    world.do([Issue(SHARE, ALICE, 1_000), settle(trade, "alice")], *NAMES, at_ms=at(TODAY + 1))
    assert owed(world, at(TODAY + 1, 1)) == [(ALICE, BOB, 1_000)]


@pytest.mark.parametrize(("rules_version", "locked_ms"), [(7, CUT_OFF_MS), (10, at(TODAY, 15))])
def test_a_lock_by_the_cut_off_avoids_the_penalty_although_the_trade_cannot_settle(rules_version, locked_ms):
    world = with_money(market(rules_version=rules_version), attested=10**9)
    trade, freeze = sold(world, 2_000, 1), by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE)
    run(world, locked_ms - 1)
    world.do([Issue(SHARE, ALICE, 1_000), lock(trade, "alice"), freeze], *NAMES, at_ms=locked_ms)
    assert owed(world) == []


# Late matching


def match_late(world, made, day):
    run(world, at(TODAY + day, 9))
    world.do(affirm(made, "alice"), "alice")
    return owed(world, at(TODAY + day, 9, 1))


def test_a_freeze_does_not_excuse_a_late_match():
    world, made = market(), instruct("bob", [SHARES, PRICE], "alice", calendar="TARGET")
    world.do([made, by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True)], *NAMES)
    assert match_late(world, made, 1) == [SELLER_PAYS]


@pytest.mark.parametrize(
    ("terms", "amount"),
    [(MANDATORY["split"], 500), (replace(terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1)), ex_day=TODAY + 1), 250)],
    ids=["old units before a split", "new units from a bonus issue's ex-date on"],
)
def test_a_late_match_pays_on_the_value_that_was_traded(terms, amount):
    """Either action halves the price of 50.00 after the trade date."""
    world, days = market(), {"trade_day": TODAY + 1, "settle_day": TODAY + 1}
    announce(world, terms, 1)
    run(world, at(TODAY + 1, 9))
    world.do(made := instruct("bob", [SHARES, PRICE], "alice", calendar="TARGET", **days), "bob")
    run(world, at(TODAY + 2, 9))
    world.do(instruct("alice", made.legs, "bob", calendar="TARGET", **days), "alice")
    assert owed(world, at(TODAY + 2, 9, 1)) == [(ALICE, BOB, amount)]


def test_a_split_after_a_late_match_does_not_change_a_corrected_penalty():
    world, made = market(), instruct("bob", [SHARES, PRICE], "alice", calendar="TARGET")
    world.do(made, "bob")
    match_late(world, made, 1)
    reorganise(world, MANDATORY["split"])
    world.do(CorrectValue(SSE, asset_text(SHARE), TODAY, "60", "typing error"), "sse")
    assert owed(world, world.now_ms + 1_000) == [(ALICE, BOB, 600)]


@pytest.mark.parametrize(("merger", "is_shared"), [("none", True), ("announced", False), ("done", False)])
def test_the_tasks_of_a_block_share_a_price_only_if_no_corporate_action_can_change_it(merger, is_shared):
    world = indebted(with_outturns(market()), "bob")
    [(key, penalty)] = world.books.rows(Penalty)
    if merger != "none":
        (announce if merger == "announced" else reorganise)(world, MANDATORY["cash_merger"])
    block = world.place
    found = reference_price(world.books, block, require_calendar(world.books, "TARGET"), key[1:33], penalty)
    assert (found, bool(block.prices)) == ((5_000, False), is_shared)


# Collection


def indebted(world, *creditors):
    """Alice has no mandate, and owes each of them 10.00, in the order of collection."""
    for number, name in enumerate(creditors):
        sales = (
            instruct("alice", [leg("alice", name, SHARE, 2_000)], name, calendar="TARGET", salted=bytes([salt] * 16))
            for salt in range(256)
        )
        made = next(each for each in sales if each.id[0] // 64 == number)
        world.do([made, affirm(made, name)], *NAMES)
    run(world, at(TODAY, 17))
    return world


def paid(world):
    run(world, world.now_ms + 1_000)
    return [row.paid for _, row in world.books.rows(Penalty)]


def test_a_creditor_that_cannot_hold_the_money_holds_up_no_later_page(monkeypatch):
    monkeypatch.setattr(collection, "DEBTS_AT_ONCE", 1)
    world = indebted(market(), "dave", "carol")
    world.do([SetHolderRules(account("icbc"), CASH, most_holders=3), mandate(ALICE)], "icbc", "alice")
    assert paid(world) == [0, 1_000]


def test_a_collection_that_has_used_up_its_limit_reads_no_further_page(monkeypatch):
    monkeypatch.setattr(collection, "DEBTS_AT_ONCE", 2)
    world = indebted(market(), "bob", "carol", "dave")
    world.do(mandate(ALICE, 1_000), "alice")
    world.wait_until(world.now_ms + 1)
    assert (scheduled(world, DueKind.COLLECT_PENALTIES), paid(world)) == ([at(TODAY + 1, 16, 0, 1)], [1_000, 0, 0])


def test_the_upgrade_counts_a_debt_once_that_it_also_restates():
    world = indebted(market(rules_version=9), "bob")
    world.do(CorrectValue(SSE, asset_text(SHARE), TODAY, "60", "typing error"), "sse")
    world.rules_version = 10
    world.wait_until(world.now_ms + 1)
    assert total_owed(world.books, mandate_id(ALICE, "TARGET", CASH), BOB) == 1_200
