"""A debt ends only by payment, set-off or a signed write-off, and both parties see it until then."""

from __future__ import annotations

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.features.obligations import views
from p2pledger.market.features.obligations.rows import DebtCause, obligation_id
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.responses.obligations import Obligations
from p2pledger.primitives.responses.views import Tasks
from tests.market.authority import by_authority, release
from tests.market.closing import close
from tests.market.features.corporate_actions.servicing import announced, fund, market, run_to, told
from tests.market.features.obligations.obligations import ALICE, BOB, CAROL, DAVE, debts, omnibus, owed, retry
from tests.market.features.settlement.market_claims import sold
from tests.market.market_world import (
    BOND,
    CASH,
    OTHER_CASH,
    World,
    account,
    founded,
    in_bulk,
    with_money,
)
from tests.market.small_market import key
from tests.market.trading import TODAY, at


def test_debts_are_collected_in_parts_oldest_first_and_leave_no_rows() -> None:
    world = founded()
    owed(world, (ALICE, BOB, 30_000), (ALICE, DAVE, 30_000), (ALICE, CAROL, 7), (ALICE, ALICE, 5), (ALICE, BOB, 0))
    retry(world)
    assert debts(world) == [(ALICE, DAVE, 10_000), (ALICE, CAROL, 7)]
    world.do(Issue(CASH, ALICE, 10_010), "icbc")
    retry(world)
    assert [world.free(name, CASH) for name in ("alice", "bob", "carol", "dave")] == [3, 80_000, 50_007, 30_000]
    assert world.books.is_empty(Table.OBLIGATIONS)
    assert next_due_ms(world.version) is None


def test_a_long_queue_is_collected_within_the_budget_of_each_block() -> None:
    world = founded(due_per_block=40)
    owed(world, *[(ALICE, DAVE, 1)] * 100)
    assert world.outcome(()).due.cost == 64
    retry(world)
    assert (world.free("dave", CASH), debts(world)) == (100, [])


def test_a_ring_of_debts_causes_four_blocks_a_day() -> None:
    world = founded()
    owed(world, (ALICE, BOB, 10**9), (BOB, DAVE, 10**9), (DAVE, ALICE, 10**9))
    times = []
    while (due_ms := next_due_ms(world.version)) < at(TODAY + 3):
        world.wait_until(due_ms)
        times.append(due_ms)
    assert len(times) < 17
    assert [each for each in times if each >= at(TODAY + 2)] == [at(TODAY + 2, hour) for hour in (0, 6, 12, 18)]


def test_a_freeze_stops_the_collection_of_the_units_that_it_holds() -> None:
    world = founded()
    freeze = by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=CASH, quantity=45_000)
    world.do(freeze, "regulator", "court")
    [debt] = owed(world, (ALICE, DAVE, 8_000))
    retry(world)
    assert debts(world) == [(ALICE, DAVE, 3_000)]
    world.refuse("order_stops", PayObligation(ALICE, debt, CASH, 1), "alice")
    world.do(release(freeze), "regulator", "court")
    retry(world)
    assert (world.free("dave", CASH), debts(world)) == (8_000, [])


def test_the_debtor_pays_by_an_operation() -> None:
    world = founded()
    [debt] = owed(world, (DAVE, BOB, 500))
    world.refuse("insufficient_free", PayObligation(DAVE, debt, CASH, 500), "dave")
    world.refuse("unknown_obligation", PayObligation(ALICE, debt, CASH, 500), "alice")
    world.refuse("bad_obligation", PayObligation(DAVE, debt, OTHER_CASH, 5), "dave", rule="it is owed in CNY@ICBC")
    world.refuse("bad_obligation", PayObligation(DAVE, debt, CASH, 501), "dave")
    world.refuse("zero_amount", PayObligation(DAVE, debt, CASH, 0), "dave")
    world.do([Issue(CASH, DAVE, 500), PayObligation(DAVE, debt, CASH, 500)], "icbc", "dave")
    assert (world.free("bob", CASH), debts(world), next_due_ms(world.version)) == (50_500, [], None)


def test_either_side_sets_off_mutual_debts() -> None:
    world = founded()
    mine, theirs, other = owed(world, (ALICE, BOB, 70), (BOB, ALICE, U64_MAX + 71), (CAROL, ALICE, 5), asset=OTHER_CASH)
    world.refuse("unknown_obligation", SetOffObligations(CAROL, mine, theirs), "carol")
    world.refuse("bad_obligation", SetOffObligations(ALICE, mine, other), "alice")
    world.refuse("bad_obligation", SetOffObligations(ALICE, mine, mine), "alice")
    world.do(SetOffObligations(ALICE, mine, theirs), "alice")
    assert sorted(debts(world)) == sorted([(BOB, ALICE, U64_MAX + 1), (CAROL, ALICE, 5)])


def test_only_the_creditor_writes_off() -> None:
    world = founded()
    [debt] = owed(world, (DAVE, BOB, 500))
    world.refuse("unauthorised", WriteOffObligation(BOB, debt, CASH, 500), "dave")
    world.refuse("unknown_obligation", WriteOffObligation(DAVE, debt, CASH, 500), "dave")
    world.do(WriteOffObligation(BOB, debt, CASH, 200), "bob")
    assert debts(world) == [(DAVE, BOB, 300)]
    world.do(WriteOffObligation(BOB, debt, CASH, 300), "bob")
    assert world.books.is_empty(Table.OBLIGATIONS)


def test_a_frozen_creditor_cannot_give_up_its_claim() -> None:
    world = founded()
    claim, debt = owed(world, (ALICE, BOB, 70), (BOB, ALICE, 90), asset=OTHER_CASH)
    world.do(by_authority(power=Power.FREEZE, party=BOB, catches_later=True), "regulator", "court")
    world.refuse("order_stops", WriteOffObligation(BOB, claim, OTHER_CASH, 70), "bob")
    for name in ("alice", "bob"):
        world.refuse("order_stops", SetOffObligations(account(name), debt, claim), name)


def test_an_omnibus_account_neither_pays_with_nor_forgives_its_customers_money() -> None:
    world = founded()
    pool = omnibus(world)
    world.do([Transfer(ALICE, pool, CASH, 100), Allocate(pool, b"", BOB, CASH, 60)], "alice", "broker")
    owed(world, (pool, CAROL, 100))
    owed(world, (DAVE, pool, 30), customer=BOB)
    retry(world)
    assert sorted(debts(world)) == sorted([(pool, CAROL, 60), (DAVE, pool, 30)])
    [line] = told(world, Obligations, "obligations", DAVE, b"").lines
    assert line.is_for_customer
    world.refuse("bad_obligation", WriteOffObligation(pool, line.obligation, CASH, 10), "alice", "pool")
    world.do(WriteOffObligation(pool, line.obligation, CASH, 10, BOB), "bob", "pool")
    world.do(Issue(CASH, DAVE, 20), "icbc")
    retry(world)
    assert (allocated(world.books, pool, CASH, BOB), debts(world)) == (80, [(pool, CAROL, 60)])


def test_a_debt_in_a_redeemed_bond_becomes_a_debt_of_its_redemption_money() -> None:
    world = market()
    owed(world, (CAROL, DAVE, 40), asset=BOND)
    fund(world, announced(world, kind=ActionKind.REDEMPTION))
    run_to(world, at(TODAY + 1))
    retry(world)
    assert (world.free("dave", CASH), debts(world)) == (600, [])


def test_income_on_owed_securities_is_owed_once() -> None:
    """Carol delivers half of one debt between the record date and the first retry after it."""
    world = market()
    debt, _ = owed(world, (CAROL, DAVE, 40), (CAROL, account("broker"), 10), asset=BOND)
    fund(world, announced(world, payment_day=TODAY + 2))
    run_to(world, at(TODAY + 1) - 1)
    world.do([Issue(BOND, CAROL, 20), PayObligation(CAROL, debt, BOND, 20)], "issuer", "carol", at_ms=at(TODAY + 1))
    for day in (2, 3):
        run_to(world, at(TODAY + day))
    assert [world.free(name, CASH) for name in ("carol", "dave", "broker")] == [49_250, 600, 150]


def test_a_quarantine_suspends_the_collection() -> None:
    world = with_money(founded())
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32)), "pboc")
    owed(world, (ALICE, DAVE, 70))
    retry(world)
    assert debts(world) == [(ALICE, DAVE, 70)]
    world.do(Quarantine(account("pboc"), CASH, False, bytes(32)), "pboc")
    retry(world)
    assert (world.free("dave", CASH), debts(world)) == (70, [])


def test_a_creditor_that_may_not_hold_the_asset_does_not_block_the_next() -> None:
    world = founded()
    world.do(SetHolderRules(account("csdc"), BOND, most_holders=2), "csdc")
    owed(world, (ALICE, DAVE, 5), (ALICE, BOB, 7), asset=BOND)
    retry(world)
    assert (world.free("bob", BOND), debts(world)) == (1_007, [(ALICE, DAVE, 5)])


def test_a_closed_network_shows_a_debt_to_its_parties_only() -> None:
    world = founded()
    close(world)
    owed(world, (DAVE, BOB, 70))
    with pytest.raises(NoView, match="may not read the obligations of bob"):
        told(world, Obligations, "obligations", BOB, b"")
    seen = {name: exposures(Reading(world.version, world.place, key(name).public_key)) for name in ("alice", "bob")}
    assert (len(seen["alice"]), len(seen["bob"])) == (0, 1)


def test_both_parties_see_a_debt_of_any_size() -> None:
    world = founded()
    [debt] = owed(world, (DAVE, BOB, 10**22 + 5))
    for party, what in ((DAVE, "pay_obligation"), (BOB, "wait")):
        [line] = told(world, Obligations, "obligations", party, b"").lines
        assert (line.obligation, line.amount, line.units) == (debt, f"{10**20}.05", 10**22 + 5)
        [task] = told(world, Tasks, "tasks", party).lines
        assert (task.what, task.account) == (what, party)
        assert task.sentence == f"dave owes bob {10**20:,}.05 CNY@ICBC since 2026-03-02 (contract)"
    read = Reading(world.version, world.place, b"")
    [exposure] = exposures(read)
    assert (exposure.creditor, exposure.debtor, str(exposure.overdue)) == ("bob", "dave", f"{10**20}.05")
    assert [(flow.amount, flow.is_agreed) for flow in views.cash_flows(read, {DAVE})] == [(-(10**22) - 5, True)]
    assert [(flow.amount, flow.is_agreed) for flow in views.cash_flows(read, {BOB})] == [(10**22 + 5, False)]


def test_the_view_has_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(views, "PAGE", 2)
    world = founded()
    identifiers = owed(world, *[(DAVE, BOB, 1)] * 3, *[(BOB, DAVE, 1)] * 3, (ALICE, BOB, 1))
    pages = [told(world, Obligations, "obligations", DAVE, b"")]
    while pages[-1].next:
        pages.append(told(world, Obligations, "obligations", DAVE, pages[-1].next))
    assert [line.obligation for page in pages for line in page.lines] == identifiers[:3] + sorted(identifiers[3:6])


def is_indebted(world: World, who: bytes) -> bool:
    return bool(world.books.account(who).flags & AccountFlag.INDEBTED)


def test_a_debtor_cannot_pass_on_what_it_receives_and_pays_in_the_next_block() -> None:
    world = founded()
    owed(world, (DAVE, BOB, 500))
    retry(world)
    received = Transfer(ALICE, DAVE, CASH, 600)
    for spent in (Transfer(DAVE, CAROL, CASH, 101), Lock(DAVE, CASH, 101, CAROL)):
        world.refuse("insufficient_free", [received, spent], "alice", "dave", rule="reserved for obligations")
    world.do([received, Transfer(DAVE, CAROL, CASH, 100), Transfer(DAVE, CAROL, OTHER_CASH, 7)], "alice", "dave")
    world.block()
    assert (world.free("bob", CASH), debts(world)) == (50_500, [])


def test_scheduled_trades_do_not_pass_a_debtors_receipts_on() -> None:
    world = founded()
    owed(world, (DAVE, BOB, 40), asset=BOND)
    retry(world)
    for deliverer, receiver in [("alice", "dave")] + [("dave", "carol")] * 4:
        sold(world, deliverer, receiver, 40, settle_day=TODAY + 1)
    for day in (1, 2, 3):
        run_to(world, at(TODAY + day, 23))
    assert (world.free("bob", BOND), world.free("carol", BOND), debts(world)) == (1_040, 0, [])


def test_under_version_5_released_units_are_collected_but_not_reserved() -> None:
    world = founded()
    world.rules_version = 5
    world.do(Lock(ALICE, CASH, 50_000, CAROL), "alice")
    owed(world, (ALICE, DAVE, 500))
    retry(world)
    world.do([Release(ALICE, CASH, 300, CAROL), Lock(ALICE, CASH, 100, CAROL)], "alice", "carol")
    world.block()
    assert debts(world) == [(ALICE, DAVE, 300)]


def test_the_debts_of_a_custodian_do_not_hold_up_its_customers_money() -> None:
    world = founded()
    pool = omnibus(world)
    owed(world, (pool, CAROL, 100))
    deposit = [Transfer(ALICE, pool, CASH, 60), Allocate(pool, b"", BOB, CASH, 60)]
    withdrawal = [Allocate(pool, BOB, b"", CASH, 60), Transfer(pool, BOB, CASH, 60)]
    world.do([*deposit, *withdrawal], "alice", "broker", "pool")


def test_only_debtors_leave_the_bulk_path_and_only_until_their_last_debt_ends() -> None:
    world = founded()
    [in_cash], [in_bonds] = owed(world, (DAVE, BOB, 5)), owed(world, (DAVE, BOB, 5), asset=BOND)
    assert in_bulk(world, Transfer(ALICE, BOB, CASH, 1), "alice")
    world.do(WriteOffObligation(BOB, in_cash, CASH, 5), "bob")
    assert is_indebted(world, DAVE)
    world.do(WriteOffObligation(BOB, in_bonds, BOND, 5), "bob")
    assert in_bulk(world, Transfer(ALICE, DAVE, CASH, 1), "alice")


def test_reports_on_a_party_do_not_read_each_debt() -> None:
    class Counted:
        def __init__(self, world: World) -> None:
            self.version, self.rows = world.version, 0

        def get(self, table, key):
            self.rows += table == Table.OBLIGATIONS
            return self.version.get(table, key)

        def scan(self, table, prefix=b"", after=None, limit=1_000):
            page = self.version.scan(table, prefix, after, limit)
            self.rows += len(page) * (table == Table.OBLIGATIONS)
            return page

    world = founded()
    pool = omnibus(world)
    owed(world, *[(DAVE, BOB, 2)] * 100, (CAROL, DAVE, 7), (pool, account("broker"), 9))
    read = Reading(state := Counted(world), world.place, b"")
    flows = {(flow.amount, flow.is_agreed) for flow in views.cash_flows(read, {DAVE})}
    assert flows == {(-200, True), (7, False)}
    assert list(views.cash_flows(read, {pool, account("broker")})) == []
    assert [(line.creditor, str(line.overdue)) for line in exposures(read, party=CAROL)] == [("dave", "0.07")]
    assert state.rows < 10


def test_units_that_a_freeze_kept_from_the_creditors_are_reserved_when_it_ends() -> None:
    world = founded()
    freeze = by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=CASH, quantity=45_000)
    world.do(freeze, "regulator", "court")
    owed(world, (ALICE, DAVE, 8_000))
    retry(world)
    world.do(release(freeze), "regulator", "court")
    world.refuse("insufficient_free", Transfer(ALICE, CAROL, CASH, 42_001), "alice", rule="reserved for obligations")
    world.do(Transfer(ALICE, CAROL, CASH, 42_000), "alice")


def test_reserved_units_pay_no_debt_ahead_of_an_older_one() -> None:
    """Otherwise a debt to a friend, or to the debtor's own second account, would carry its receipts away."""
    world = founded()
    older, newer = owed(world, (DAVE, BOB, 500), (DAVE, CAROL, 10**6))
    retry(world)
    received, rule = Transfer(ALICE, DAVE, CASH, 300), "reserved for obligations"
    world.refuse("insufficient_free", [received, PayObligation(DAVE, newer, CASH, 300)], "alice", "dave", rule=rule)
    world.do([received, PayObligation(DAVE, older, CASH, 300)], "alice", "dave")


def test_an_issuer_cannot_prefer_one_holder_with_money_that_awaits_distribution() -> None:
    world, issuer = founded(), account("issuer")
    action = announced(world)
    run_to(world, at(TODAY + 32))
    debt = obligation_id(issuer, ALICE, CASH, DebtCause.INCOME, action.id)
    other = obligation_id(issuer, BOB, CASH, DebtCause.INCOME, action.id)
    for each in (debt, other):
        payment = [Transfer(CAROL, issuer, CASH, 15_000), PayObligation(issuer, each, CASH, 15_000)]
        world.refuse("insufficient_free", payment, "carol", "issuer", rule="reserved for obligations")
    world.do([Transfer(CAROL, issuer, CASH, 30_000), PayObligation(issuer, debt, CASH, 15_000)], "carol", "issuer")
