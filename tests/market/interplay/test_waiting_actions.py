"""An action that waits or is parked holds up only its own securities, and no regulatory order."""

import pytest

from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.markets import default_id, market_of
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.reorganisations import conversions, converting_assets, must_wait
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.netting.cover import cover_of
from p2pledger.market.features.netting.defaults import require_default
from p2pledger.market.features.settlement.rows import NEVER
from p2pledger.market.holdings.due import Postponed
from p2pledger.primitives.chain.transactions import Lock, Transfer
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instructions import Affirm, Leg
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import BookPhase, PhaseChange
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.exchange import venue
from tests.market.features.netting import house
from tests.market.features.orders.stops import REGULATORS, stopped
from tests.market.interplay.delays import Faults, run_to
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, instruct, lock, salt

ALICE, BOB, DAVE = map(account, ("alice", "bob", "dave"))
BOND_SPLIT = terms_of(Kind.SPLIT, outturn(BOND, 3), asset=BOND)
STEPS = [step for step in Step if step < Step.ENDED]


def agreed(world, *legs):
    entered = instruct("alice", legs, "bob", trade_day=TODAY, settle_day=TODAY + 2)
    world.do([entered, Affirm(entered.id, BOB, entered.digest)], "alice", "bob")
    return entered.id


def usable(world, asset):
    return disposable(world.books, world.place, asset, ALICE)


@pytest.mark.quick_cases("5-RESTATE")
@pytest.mark.parametrize("step", STEPS, ids=lambda step: step.name)
@pytest.mark.parametrize("version", [5, 6])
def test_another_security_is_split_while_a_split_is_parked(monkeypatch, step, version):
    """Each has a trade, and one order holds a part of both. Under version 5 it is parked before the upgrade."""
    world = founded()
    faults, world.rules_version, world.witnessed = Faults(monkeypatch, world), version, False
    for asset in (SHARE, BOND):
        agreed(world, Leg(ALICE, BOB, asset, 10))
        world.do(by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=asset, quantity=100), *REGULATORS)
    faults.park(announce(world, MANDATORY["split"]), step)
    announce(world, BOND_SPLIT, days=1)
    run_to(world, at(TODAY + 1, 12))
    world.rules_version = 6
    run_to(world, at(TODAY + 3))
    assert (world.free("bob", BOND), usable(world, BOND)) == (3_030, 2_670)
    faults.repair()
    assert (world.free("bob", SHARE), usable(world, SHARE)) == (20, 1_780)
    assert not conversions(world.books)
    assert not any(world.books.rows(Postponed))


@pytest.mark.quick_cases("True-CONVERT_POSITIONS")
@pytest.mark.parametrize("step", [Step.CHECK, Step.CONVERT_POSITIONS, Step.FOLLOW], ids=lambda step: step.name)
@pytest.mark.parametrize("is_locked", [False, True])
def test_two_conversions_that_share_a_trade_both_end(monkeypatch, step, is_locked):
    world = founded()
    faults = Faults(monkeypatch, world)
    trade = agreed(world, Leg(ALICE, BOB, SHARE, 10), Leg(BOB, ALICE, BOND, 7))
    if is_locked:
        world.do(lock(trade, "alice"), "alice")
    faults.park(announce(world, MANDATORY["split"]), step)
    announce(world, BOND_SPLIT, days=1)
    run_to(world, at(TODAY + 3))
    faults.repair()
    assert not conversions(world.books)
    assert (world.free("bob", SHARE), world.free("alice", BOND)) == (20, 3_021)


def test_a_netting_cycle_settles_without_the_trades_in_a_parked_security(monkeypatch):
    world = house.house(alice={BOND: 10, SHARE: 10}, bob={CASH: 2_000})
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, BOND_SPLIT), Step.CONVERT_POSITIONS)
    trades = [
        house.traded([Leg(ALICE, BOB, asset, 10), Leg(BOB, ALICE, CASH, 1_000)], settle_day=TODAY + 1)
        for asset in (BOND, SHARE)
    ]
    world.do(trades, "sse")
    run_to(world, at(TODAY + 1, 11))
    assert [house.is_settled(world, each.id) for each in trades] == [False, True]
    faults.repair()
    run_to(world, at(TODAY + 2, 11))
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (30, 2_000)


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("has_trade", [False, True])
def test_a_members_default_waits_only_for_its_own_postponed_trades(monkeypatch, has_trade):
    world = house.house(alice={BOND: 10}, bob={CASH: 2_000})
    faults = Faults(monkeypatch, world)
    house.join(world, "alice", "bob", "dave")
    house.publish(world, BOND, "1")
    house.trade(world, "alice", "bob", settle_day=TODAY + 1)
    faults.park(announce(world, BOND_SPLIT), Step.CONVERT_POSITIONS)
    run_to(world, at(TODAY + 1, 11))
    member = ALICE if has_trade else DAVE
    world.do(DeclareDefault(member, house.NET), "sse", "dealer")
    default = default_id(market_of(world.books, house.NET), member)
    run_to(world, at(TODAY + 1, 11, 5))
    assert (require_default(world.books, default).ended == NEVER) == has_trade
    faults.repair()
    assert require_default(world.books, default).closed_out == has_trade
    assert require_default(world.books, default).ended != NEVER


def test_a_parked_security_that_is_only_eligible_holds_up_no_cover_and_no_repo(monkeypatch):
    world = house.house(NettingMode.CASH, alice={BOND: 110, SHARE: 1}, bob={CASH: 2_000}, dave={CASH: 1_000})
    house.join(world, "dave", cap=1_000, cover={CASH: 1_000})
    eligible = tuple(Eligible(asset, NO_RATE) for asset in (SHARE, BOND))
    repo = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, BOND, 100, CASH, 100, end_day=TODAY + 2)
    house.publish(world, BOND, "0.01")
    world.do([AgreeRepoTerms(ALICE, BOB, CASH, eligible, (account("auditor"),), 30), repo], "alice", "bob")
    Faults(monkeypatch, world).park(announce(world, MANDATORY["split"]), Step.CONVERT_POSITIONS)
    run_to(world, at(TODAY + 1, 9))
    books = world.books
    assert [each[:2] for each in cover_of(books, market_of(books, house.NET), DAVE)] == [(CASH, 1_000)]
    assert (must_wait(books), world.free("alice", BOND)) == (False, 10)
    run_to(world, at(TODAY + 3))
    assert world.free("alice", BOND) == 110
    assert not any(world.books.rows(Postponed))


def test_no_blocks_are_made_for_the_order_book_of_a_parked_security(monkeypatch):
    world = founded()
    world.do(calendar(), "operator")
    timetable = (
        PhaseChange(555, BookPhase.CALL),
        PhaseChange(570, BookPhase.CONTINUOUS),
        PhaseChange(900, BookPhase.CLOSED),
    )
    venue.listed(world, calendar="TARGET", timetable=timetable)
    run_to(world, at(TODAY, 10))
    venue.enter(world, venue.ask("alice", 100, 100))
    Faults(monkeypatch, world).park(announce(world, BOND_SPLIT), Step.WAIT)
    run_to(world, at(TODAY + 1, 9))
    assert len(world.pass_days(1 / 24)) < 10


def test_a_conversion_that_has_begun_completes_in_a_stop():
    world = founded(due_per_block=1)
    split = announce(world, MANDATORY["split"])
    carry_out(world, split, Step.CONVERT_POSITIONS)
    stopped(world, at(TODAY + 4))
    run_to(world, at(TODAY + 2))
    assert (require_reorganisation(world.books, split.id).step, world.free("alice", SHARE)) == (Step.ENDED, 2_000)


def test_a_waiting_register_accepts_no_delivery_by_an_operation_that_a_stop_leaves_open(monkeypatch):
    world = founded()
    world.do(escrow := OpenEscrow(ALICE, salt(), SHARE, 10, BOB, (BOB,), 1, expires_ms=at(TODAY + 9)), "alice")
    Faults(monkeypatch, world).park(announce(world, MANDATORY["split"]), Step.WAIT)
    run_to(world, at(TODAY + 1, 1))
    world.refuse("register_closed", FulfilEscrow(escrow.id, (BOB,)), "bob")


ORDERS = {
    "freeze": ({"power": Power.FREEZE}, 1_000, 0),
    "lasting freeze": ({"power": Power.FREEZE, "catches_later": True}, 1_000, 0),
    "partial freeze": ({"power": Power.PARTIAL_FREEZE, "quantity": 100}, 100, 0),
    "clawback": ({"power": Power.CLAWBACK, "quantity": 100, "target": DAVE}, 0, 100),
    "forced transfer": ({"power": Power.FORCED_TRANSFER, "target": DAVE}, 0, 1_000),
}
"""The terms, and the old units that they hold and take."""


@pytest.mark.quick_cases("merger-CONVERT_POSITIONS-lasting freeze")
@pytest.mark.parametrize("name", ORDERS)
@pytest.mark.parametrize(
    ("kind", "step"),
    [("split", Step.WAIT), ("split", Step.FUND), ("split", Step.FOLLOW), ("merger", Step.CONVERT_POSITIONS)],
    ids=lambda each: getattr(each, "name", each),
)
def test_an_order_is_accepted_at_any_step_and_counts_old_units(monkeypatch, name, kind, step):
    world = with_outturns(founded())
    faults, (terms, held, taken) = Faults(monkeypatch, world), ORDERS[name]
    asset = SHARE if kind == "split" else NEW_SHARE
    faults.park(announce(world, terms_of(Kind[kind.upper()], outturn(asset, 2))), step)
    run_to(world, at(TODAY + 1, 0, 10))
    world.do(order := by_authority(party=ALICE, asset=SHARE, **terms), *REGULATORS)
    world.do(Transfer(ALICE, BOB, CASH, 1), "alice")
    faults.repair()
    assert (usable(world, asset), world.free("dave", asset)) == (2 * (1_000 - held - taken), 2 * taken)
    assert world.row(OrderRow, order.id).status is (OrderStatus.EXECUTED if taken else OrderStatus.STANDING)


def test_a_deferred_seizure_reaches_the_outturns_of_locked_units_and_takes_what_there_is(monkeypatch):
    world = with_outturns(founded())
    faults = Faults(monkeypatch, world)
    world.do(Lock(ALICE, SHARE, 400, BOB), "alice")
    faults.park(announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1), outturn(CASH, "0.01"))), Step.PREPARE)
    run_to(world, at(TODAY + 1, 0, 10))
    before = world.holding("dave", CASH).total
    seizure = {"power": Power.FORCED_TRANSFER, "asset": SHARE, "quantity": 5_000, "target": DAVE}
    world.refuse("order_short", by_authority(account=BOB, **seizure), *REGULATORS)
    world.do(by_authority(account=ALICE, **seizure), *REGULATORS)
    faults.repair()
    assert (world.holding("dave", NEW_SHARE).total, world.holding("dave", CASH).total - before) == (1_000, 1_000)


@pytest.mark.quick_cases("freeze-merger")
@pytest.mark.parametrize("kind", ["split", "merger"])
@pytest.mark.parametrize("name", ["freeze", "forced transfer"])
def test_an_order_over_all_assets_waits_only_in_the_parked_one(monkeypatch, name, kind):
    world = with_outturns(founded())
    faults, (terms, _, taken) = Faults(monkeypatch, world), ORDERS[name]
    asset = SHARE if kind == "split" else NEW_SHARE
    faults.park(announce(world, terms_of(Kind[kind.upper()], outturn(asset, 2))), Step.CONVERT_POSITIONS)
    run_to(world, at(TODAY + 1, 0, 10))
    world.do(by_authority(account=ALICE, **terms), *REGULATORS)
    assert (usable(world, BOND), world.free("dave", BOND)) == (0, taken)
    world.do(Transfer(BOB, ALICE, BOND, 7), "bob")
    assert usable(world, BOND) == 7
    faults.repair()
    assert (usable(world, BOND), usable(world, asset), world.free("dave", asset)) == (7, 0, 2 * taken)


@pytest.mark.quick_cases("CHECK-forced transfer")
@pytest.mark.parametrize("name", ORDERS)
@pytest.mark.parametrize("step", [Step.CHECK, Step.SETTLE_ELECTIONS], ids=lambda step: step.name)
def test_an_order_after_the_deadline_leaves_an_election_standing_and_reaches_its_outturns(monkeypatch, name, step):
    world = with_outturns(founded())
    faults, (terms, _, taken) = Faults(monkeypatch, world), ORDERS[name]
    conversion = faults.park(announce(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 2))), step)
    world.do(Elect(ALICE, conversion.id, SHARE, 1_000), "alice")
    run_to(world, at(TODAY + 1, 0, 10))
    terms = terms | {"quantity": 1_000} if "quantity" in terms else terms
    world.do(by_authority(account=ALICE, asset=SHARE, **terms), *REGULATORS)
    faults.repair()
    assert (usable(world, NEW_SHARE), world.free("dave" if taken else "alice", NEW_SHARE)) == (0, 2_000)


def test_a_freeze_in_a_grace_period_holds_its_part_of_an_elections_outturns():
    world = with_outturns(founded())
    conversion = announce(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 2)))
    world.do(Elect(ALICE, conversion.id, SHARE, 600), "alice")
    world.wait_until(at(TODAY + 1, 9))
    world.do(by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=SHARE, quantity=500), *REGULATORS)
    run_to(world, at(TODAY + 1, 11))
    assert (world.free("alice", NEW_SHARE), usable(world, NEW_SHARE), usable(world, SHARE)) == (1_200, 1_000, 0)


def test_a_deferred_order_can_be_lifted(monkeypatch):
    world = founded()
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, MANDATORY["split"]), Step.CONVERT_POSITIONS)
    run_to(world, at(TODAY + 1, 0, 10))
    assert converting_assets(world.books) == [SHARE]
    world.do(order := by_authority(power=Power.CLAWBACK, account=ALICE, asset=SHARE, target=DAVE), *REGULATORS)
    world.do(release(order), *REGULATORS)
    faults.repair()
    assert usable(world, SHARE) == 2_000
