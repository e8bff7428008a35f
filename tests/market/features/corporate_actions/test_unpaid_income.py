"""Income reaches the entitled party, or stays owed to it: market claims, and actions that the issuer does not fund."""

from __future__ import annotations

from collections import Counter

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions import corporate_actions
from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow, ActionStatus, OpenAction
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.features.obligations import collection
from p2pledger.market.features.settlement.actions import market_claims
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind, WithdrawAction
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.responses.views import Income
from tests.market.features.corporate_actions.servicing import (
    ISSUER,
    announced,
    fund,
    gains,
    market,
    money_of,
    row_of,
    run_to,
    told,
)
from tests.market.features.obligations.obligations import (
    ALICE,
    BOB,
    CAROL,
    DAVE,
    debts,
    issuer_with,
    omnibus,
    owed,
    owed_by_issuer,
    retry,
)
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.market_world import BOND, CASH, SHARE, founded, in_bulk
from tests.market.trading import TODAY, at, settle


def test_a_seller_that_was_one_share_short_owes_the_whole_dividend() -> None:
    world = market()
    fund(world, dividend(world))
    trade = sold(world, "alice", "bob", 1_001, SHARE)
    run_to(world, at(TODAY + 1))
    world.do([Transfer(CAROL, ALICE, SHARE, 1), settle(trade, "alice")], "carol", "alice")
    before = money_of(world)
    retry(world)
    assert gains(world, before) == {"alice": -15_015, "bob": 15_015}


def test_a_claim_never_lapses() -> None:
    world = market()
    fund(world, announced(world))
    trade = sold(world, "dave", "carol", 100)
    run_to(world, at(TODAY + 1))
    world.do([Issue(BOND, DAVE, 100), settle(trade, "dave")], "issuer", "dave")
    run_to(world, at(TODAY + 400))
    assert debts(world) == [(DAVE, CAROL, 1_500)]
    [line] = told(world, Income, "income", CAROL).lines
    assert (line.amount, line.next) == (1_500, "dave owes it")


def test_a_trade_brings_claims_on_actions_that_have_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """It settles after two months. Three dividends have closed by then, and the fourth is open."""
    monkeypatch.setattr(market_claims, "_BATCH", 2)
    world = market()
    sold(world, "alice", "dave", 100, SHARE, settle_day=TODAY + 60)
    for day in (0, 1, 2, 50):
        fund(world, dividend(world, amount=10, record_day=TODAY + day, payment_day=TODAY + day + 1), 2_000)
    for day in (4, 40, 52):
        run_to(world, at(TODAY + day))
    assert len(list(world.books.rows(OpenAction))) == 1
    run_to(world, at(TODAY + 60))
    assert (world.free("dave", SHARE), world.free("dave", CASH), claims(world)) == (100, 400, 0)
    assert list(world.books.rows(market_claims.LateLeg)) == []
    run_to(world, at(TODAY + 90))
    later = sold(world, "alice", "dave", 1, SHARE, trade_day=TODAY + 90, settle_day=TODAY + 90)
    assert in_bulk(world, settle(later, "alice"), "alice")


def test_a_claim_that_waited_under_version_4_is_owed_after_the_upgrade() -> None:
    world = market(rules_version=4)
    fund(world, announced(world))
    trade = sold(world, "dave", "carol", 100)
    run_to(world, at(TODAY + 1))
    world.do([Issue(BOND, DAVE, 100), settle(trade, "dave")], "issuer", "dave")
    run_to(world, at(TODAY + 5))
    assert (claims(world), debts(world)) == (1, [])
    world.rules_version = 5
    run_to(world, at(TODAY + 50))
    assert (claims(world), debts(world)) == (0, [(DAVE, CAROL, 1_500)])


@pytest.mark.quick_cases("0-4")
@pytest.mark.parametrize("first_rules", [4, 5])
@pytest.mark.parametrize("kind", [ActionKind.INTEREST, ActionKind.REDEMPTION])
def test_an_underfunded_action_pays_pro_rata_after_30_days(kind: ActionKind, first_rules: int) -> None:
    """Of 300.00 the issuer pays in 100.00, and has 0.01 more."""
    world = issuer_with(10_001, due_per_block=2, rules_version=first_rules)
    world.do([Transfer(ALICE, CAROL, BOND, 333), Transfer(BOB, DAVE, BOND, 1)], "alice", "bob")
    action = announced(world, kind=kind)
    fund(world, action, 10_000)
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    world.rules_version = 5
    run_to(world, at(TODAY + 30))
    assert gains(world, before) == {}
    overdue = exposures(Reading(world.version, world.place, b""))
    assert {(line.debtor, line.creditor, str(line.overdue)) for line in overdue} >= {("issuer", "dave", "0.15")}
    run_to(world, at(TODAY + 31))
    got, rest = gains(world, before), owed_by_issuer(world)
    assert (sum(got.values()), world.holding("issuer", CASH).total) == (10_001, 0)
    for name, holder, units in (("alice", ALICE, 667), ("bob", BOB, 999), ("carol", CAROL, 333), ("dave", DAVE, 1)):
        assert abs(got[name] - 10_001 * units / 2_000) < 1
        assert got[name] + rest[holder] == 15 * units
    world.do(Issue(CASH, ISSUER, 19_999), "icbc")
    retry(world)
    assert (sum(gains(world, before).values()), debts(world)) == (30_000, [])


def test_an_action_that_is_funded_within_the_grace_period_leaves_no_task_for_its_end() -> None:
    world = market()
    action = announced(world)
    run_to(world, at(TODAY + 1))
    fund(world, action)
    for day in (2, 25):
        run_to(world, at(TODAY + day))
    assert (row_of(world, action).paid, next_due_ms(world.version)) == (30_000, None)


def test_an_unfunded_distribution_of_securities_earns_income_once_it_is_an_obligation() -> None:
    world = market()
    announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=BOND, per=10, amount=1)
    for day, income in ((5, 0), (35, 100 * 15)):
        run_to(world, at(TODAY + day))
        fund(world, announced(world, salt=bytes([day]) * 16, record_day=TODAY + day, payment_day=TODAY + day + 1))
        before = money_of(world)
        for later in (1, 2, 3):
            run_to(world, at(TODAY + day + later))
        assert gains(world, before)["alice"] == 1_000 * 15 + income


def test_a_wholly_unfunded_action_is_owed_in_full_also_beyond_64_bits() -> None:
    world = founded(due_per_block=1)
    action = announced(world, per=1, amount=U64_MAX)
    for day in (1, 31):
        run_to(world, at(TODAY + day))
    assert row_of(world, action).status is ActionStatus.PAID
    assert owed_by_issuer(world) == {ALICE: 1_000 * U64_MAX, BOB: 1_000 * U64_MAX}


@pytest.mark.parametrize("budget", [1, 1_000])
def test_an_omnibus_account_and_its_customer_are_owed_in_full_also_beyond_64_bits(budget: int) -> None:
    world = founded(due_per_block=budget)
    pool = omnibus(world)
    world.do([Transfer(ALICE, pool, BOND, 500), Allocate(pool, b"", DAVE, BOND, 200)], "alice", "broker")
    announced(world, per=1, amount=U64_MAX)
    for day in (1, 31):
        run_to(world, at(TODAY + day))
    assert sorted(amount for _, creditor, amount in debts(world) if creditor == pool) == [200 * U64_MAX, 300 * U64_MAX]


def test_the_customers_of_an_omnibus_account_get_their_part_and_the_rest_later() -> None:
    world = issuer_with(15_000)
    pool = omnibus(world)
    world.do([Transfer(ALICE, pool, BOND, 500), Allocate(pool, b"", DAVE, BOND, 200)], "alice", "broker")
    announced(world)
    for day in (1, 31):
        run_to(world, at(TODAY + day))
    assert (world.books.holding(CASH, pool).free, allocated(world.books, pool, CASH, DAVE)) == (3_750, 1_500)
    world.do(Issue(CASH, ISSUER, 15_000), "icbc")
    retry(world)
    assert (world.books.holding(CASH, pool).free, allocated(world.books, pool, CASH, DAVE)) == (7_500, 3_000)


@pytest.mark.parametrize("run", range(3))
def test_the_last_buyer_of_a_chain_bears_the_default_of_the_issuer(run: int) -> None:
    """Each run has other identifiers, and so another order of the tasks."""
    world = issuer_with(10_000)
    announced(world)
    trades = sold(world, "alice", "carol", 100), sold(world, "carol", "dave", 100)
    before = money_of(world)
    for day in (1, 2, 31, 32):
        run_to(world, at(TODAY + day))
    assert world.free("dave", BOND) == 100, trades
    assert gains(world, before) == {"alice": 4_500, "bob": 5_000, "dave": 500}
    assert owed_by_issuer(world) == {ALICE: 9_000, BOB: 10_000, DAVE: 1_000}


@pytest.mark.quick_cases("32")
@pytest.mark.parametrize("batch", [1, 32])
def test_the_later_money_of_an_issuer_is_shared_pro_rata(batch: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two coupons rank equally, and before a younger debt. A second payment on account waits for the next period."""
    monkeypatch.setattr(collection, "_BATCH", batch)
    world = founded(due_per_block=1)
    world.do(Transfer(BOB, DAVE, BOND, 400), "bob")
    announced(world)
    announced(world, amount=500)
    for day in (1, 31):
        run_to(world, at(TODAY + day))
    owed(world, (ISSUER, CAROL, 70))
    total, before = sum(amount for _, creditor, amount in debts(world) if creditor != CAROL), money_of(world)
    for _ in range(2):
        world.do(Issue(CASH, ISSUER, total // 10), "icbc")
        run_to(world, world.now_ms + 1_000)
        assert gains(world, before) == {"alice": total // 20, "bob": total * 3 // 100, "dave": total // 50}
    world.refuse("insufficient_free", Transfer(ISSUER, CAROL, CASH, 1), "issuer")
    retry(world)
    assert gains(world, before) == {"alice": total // 10, "bob": total * 3 // 50, "dave": total // 25}
    world.do(Issue(CASH, ISSUER, total * 8 // 10 + 30), "icbc")
    run_to(world, world.now_ms + 1_000)
    assert debts(world) == [(ISSUER, CAROL, 40)]


def test_money_that_arrives_between_two_batches_of_holders_waits_for_the_last() -> None:
    world = founded(due_per_block=1)
    action = announced(world)
    for day in (1, 30):
        run_to(world, at(TODAY + day))
    world.wait_until(at(TODAY + 31))
    assert len(debts(world)) == 1
    world.do(Issue(CASH, ISSUER, 1_000), "icbc")
    retry(world)
    assert (row_of(world, action).paid, owed_by_issuer(world)) == (0, {ALICE: 14_500, BOB: 14_500})


@pytest.mark.parametrize("first_rules", [4, 5])
def test_closed_actions_leave_one_row_for_their_asset_and_still_bring_claims(first_rules: int) -> None:
    world = market(rules_version=first_rules)
    sold(world, "alice", "dave", 100, SHARE, settle_day=TODAY + 60)
    actions = [dividend(world, amount=10, record_day=TODAY + day, payment_day=TODAY + day + 1) for day in range(3)]
    for action in actions[:2]:
        fund(world, action, 2_000)
    world.do(WithdrawAction(actions[2].id), "issuer", "csdc")
    for day in (4, 40):
        run_to(world, at(TODAY + day))
    world.rules_version = 5
    for day in (41, 42, 60):
        run_to(world, at(TODAY + day))
    assert world.free("dave", CASH) == 200
    kinds = Counter(key[0] for key, _ in world.version.scan(Table.CORPORATE_ACTIONS))
    assert {kind for kind, count in kinds.items() if count > 1} == {ActionRow.kind, ActionOf.kind}


@pytest.mark.parametrize("first_rules", [4, 5])
def test_a_redemption_is_found_without_reading_the_history(first_rules: int, monkeypatch: pytest.MonkeyPatch) -> None:
    world = market(rules_version=first_rules)
    fund(world, call := announced(world, kind=ActionKind.REDEMPTION))
    for day in (1, 40):
        run_to(world, at(TODAY + day))
    assert corporate_actions.redemption_of(world.books, BOND) == call
    world.rules_version = 5
    for day in (41, 42):
        run_to(world, at(TODAY + day))
    monkeypatch.delattr(corporate_actions, "actions_of")
    assert corporate_actions.redemption_of(world.books, BOND) == call
