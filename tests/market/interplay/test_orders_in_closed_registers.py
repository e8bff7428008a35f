"""A regulatory order in a closed register acts at once, and takes no more than it would have without the delay."""

from copy import copy

import pytest

from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.late_seizures import LateSeizures
from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.orders import limits, seizure
from p2pledger.market.features.orders.deferral import DeferredOrder
from p2pledger.market.holdings.due import DueKind, Parked
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.faults import CancelTask
from p2pledger.primitives.market.orders import Appeal, Power
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.authority import by_authority, release
from tests.market.features.ballots import ballots
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    price,
    terms_of,
)
from tests.market.features.orders.stops import REGULATORS, stopped
from tests.market.interplay.delays import Faults, funded, run_to
from tests.market.interplay.linked_events import cash, gains, market
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

ALICE, BOB, CAROL, DAVE, ISSUER = map(account, ("alice", "bob", "carol", "dave", "issuer"))
INTO_SHARES = terms_of(Kind.CONVERSION, outturn(SHARE, 1), asset=BOND)
EARLIER = {
    # The reorganisation that holds the record date, the security afterwards, and its units for one share.
    "conversion": (INTO_SHARES, SHARE, 1),
    "split": (terms_of(Kind.SPLIT, outturn(SHARE, 3)), SHARE, 3),
    "merger": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2)), NEW_SHARE, 2),
}


def seizing(quantity, of=ALICE, asset=SHARE, target=DAVE, power=Power.FORCED_TRANSFER, **terms):
    return by_authority(power=power, account=of, asset=asset, quantity=quantity, target=target, **terms)


def stop(world):
    """Stop the market from tonight until the fifth day, and go on to the third."""
    run_to(world, at(TODAY, 20))
    stopped(world, at(TODAY + 5, 9))
    run_to(world, at(TODAY + 2, 9))


def finish(world):
    run_to(world, at(TODAY + 8))
    assert not any(world.books.rows(LateSeizures))


# Held record dates


@pytest.mark.slow
@pytest.mark.parametrize("earlier", EARLIER)
@pytest.mark.parametrize("quantity", [400, 1_000])
def test_income_and_votes_go_to_the_holder_on_their_own_record_date(earlier, quantity):
    """0.05 is paid for the day before the order, and 0.01 for the day after it."""
    world, (terms, asset, ratio) = market(), EARLIER[earlier]
    before = cash(world, "alice", "dave")
    announce(world, terms)
    funded(world, asset, TODAY + 1)
    funded(world, asset, TODAY + 3, amount=1, funding=1_000_000)
    votes = [ballots.call(world, assets=(asset,), record_day=TODAY + day, closes_ms=at(TODAY + 9)) for day in (1, 3)]
    stop(world)
    world.do(seizing(quantity), *REGULATORS)
    assert world.free("dave", SHARE) == quantity
    finish(world)
    had, lost = 1_000 * ratio, quantity * ratio
    assert gains(world, before, "alice", "dave") == [5 * had + had - lost, lost]
    assert [ballots.votes_of(world, each, "alice", "dave") for each in votes] == [[had, 0], [had - lost, lost]]


def test_a_seizure_that_a_second_order_passes_on_leaves_the_dividend_with_the_first_holder():
    """The first order takes 600 free shares and the title to 400 locked ones."""
    world = market()
    before = cash(world, "alice", "dave", "carol")
    world.do(Lock(ALICE, SHARE, 400, BOB), "alice")
    announce(world, INTO_SHARES)
    funded(world, SHARE, TODAY + 1)
    stop(world)
    world.do([seizing(1_000), seizing(700, of=DAVE, target=CAROL)], *REGULATORS)
    finish(world)
    assert gains(world, before, "alice", "dave", "carol") == [5_000, 0, 5_000]


def test_units_that_an_order_catches_from_a_late_conversion_earn_the_holder_the_dividend_before_the_order():
    world = market()
    before = cash(world, "bob", "dave")
    world.do(Issue(SHARE, ISSUER, 1_000), "issuer")
    world.do(Elect(BOB, announce(world, INTO_SHARES).id, BOND, 1_000), "bob")
    funded(world, SHARE, TODAY + 1)
    stop(world)
    world.do(seizing(300, of=BOB, catches_later=True), *REGULATORS)
    finish(world)
    assert (world.free("dave", SHARE), gains(world, before, "bob", "dave")) == (300, [5_000, 0])


def test_bonds_that_the_target_converts_in_a_grace_period_earn_no_later_coupon():
    world = market()
    before = cash(world, "alice", "dave")
    conversion = announce(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 1), asset=BOND))
    funded(world, BOND, TODAY + 1, ActionKind.INTEREST)
    stop(world)
    world.do(seizing(400, asset=BOND), *REGULATORS)
    run_to(world, at(TODAY + 5, 9, 30))
    world.do(Elect(DAVE, conversion.id, BOND, 100), "dave")
    finish(world)
    assert gains(world, before, "alice", "dave") == [4_500, 0]


def with_held_pool():
    """Of the omnibus account's 600 shares, Bob has 200 and Dave 100. A split of 3 for 1 precedes a dividend."""
    world = market()
    pool = ballots.with_pool(world)
    announce(world, EARLIER["split"][0])
    funded(world, SHARE, TODAY + 1)
    stop(world)
    return world, pool


@pytest.mark.slow
@pytest.mark.parametrize("quantity", [425, 600])
def test_omnibus_customers_keep_the_dividend_of_their_seized_shares(quantity):
    world, pool = with_held_pool()
    before = cash(world, "carol")
    world.do(seizing(quantity, of=pool, target=CAROL), *REGULATORS)
    finish(world)
    assert [allocated(world.books, pool, CASH, each) for each in (BOB, DAVE)] == [3_000, 1_500]
    assert (world.books.holding(CASH, pool).total, gains(world, before, "carol")) == (9_000, [15_000])


def test_a_seizure_that_is_too_large_to_note_is_refused_by_name(monkeypatch):
    monkeypatch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 2)
    monkeypatch.setattr(seizure, "MAX_NOTES", 1)
    (world, pool), rule = with_held_pool(), "the register is closed: freeze now, and seize when it reopens"
    world.refuse("order_too_wide", seizing(600, of=pool), *REGULATORS, rule=rule)
    world.do([by_authority(power=Power.FREEZE, account=pool, asset=SHARE), seizing(1)], *REGULATORS)
    world.refuse("order_too_wide", seizing(1), *REGULATORS, rule=rule)
    finish(world)
    world.do(seizing(1_800, of=pool), *REGULATORS)


def test_a_large_omnibus_account_is_seized_in_a_closed_register_if_no_record_date_waits(monkeypatch):
    monkeypatch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 2)
    world = market()
    pool = ballots.with_pool(world)
    announce(world, EARLIER["split"][0])
    stop(world)
    world.do(seizing(600, of=pool), *REGULATORS)
    finish(world)
    assert world.free("dave", SHARE) == 1_800


def test_a_record_date_that_version_5_has_held_counts_the_holder_before_a_seizure():
    world = market()
    world.rules_version, world.witnessed, before = 5, False, cash(world, "alice", "dave")
    announce(world, EARLIER["split"][0])
    funded(world, SHARE, TODAY + 1)
    stop(world)
    world.rules_version = 6
    world.do(seizing(400), *REGULATORS)
    finish(world)
    assert (world.free("dave", SHARE), gains(world, before, "alice", "dave")) == (1_200, [15_000, 0])


# Spin-offs

SPIN_OFF = terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2))


def held_by(world, asset, *names):
    return [world.holding(each, asset).total for each in names]


@pytest.mark.quick_cases("terms2-1000-1")
@pytest.mark.parametrize("step", [None, Step.CHECK, Step.CONVERT_POSITIONS, Step.FOLLOW])
@pytest.mark.parametrize(
    ("terms", "taken"),
    [({"quantity": 400}, 400), ({"quantity": 0}, 1_000), ({"quantity": 0, "catches_later": True}, 1_000)],
)
def test_a_spin_off_stays_with_the_holder_on_its_record_date(monkeypatch, step, terms, taken):
    """The order comes while the spin-off waits in a stop, or at a step of its conversion."""
    world = market()
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, SPIN_OFF), step)
    run_to(world, at(TODAY + 2, 9)) if step else stop(world)
    world.do(seizing(**terms), *REGULATORS)
    if step:
        faults.repair()
    finish(world)
    assert held_by(world, SHARE, "alice", "dave") == [1_000 - taken, taken]
    assert (disposable(world.books, world.place, NEW_SHARE, ALICE), held_by(world, NEW_SHARE, "dave")) == (2_000, [0])


def test_a_seizure_of_all_assets_takes_an_earlier_spin_off_too():
    world = market()
    announce(world, SPIN_OFF)
    stop(world)
    world.do(seizing(0, asset=b""), *REGULATORS)
    finish(world)
    assert held_by(world, NEW_SHARE, "alice", "dave") == [0, 2_000]


def test_the_former_holder_has_the_income_and_the_votes_of_its_spin_off():
    world = market()
    before = cash(world, "alice", "dave")
    announce(world, SPIN_OFF)
    funded(world, NEW_SHARE, TODAY + 3)
    vote = ballots.call(world, assets=(NEW_SHARE,), record_day=TODAY + 1, closes_ms=at(TODAY + 9))
    stop(world)
    world.do([seizing(400), seizing(100, of=DAVE, target=BOB)], *REGULATORS)
    finish(world)
    assert gains(world, before, "alice", "dave") == [10_000, 0]
    assert ballots.votes_of(world, vote, "alice", "dave", "bob") == [2_000, 0, 0]


def test_the_target_owes_the_spin_off_of_locked_shares_until_they_are_free():
    world = market()
    world.do(Lock(ALICE, SHARE, 400, BOB), "alice")
    announce(world, SPIN_OFF)
    stop(world)
    world.do(seizing(1_000), *REGULATORS)
    finish(world)
    assert held_by(world, NEW_SHARE, "alice", "dave") == [1_200, 800]
    assert [(x.debtor, x.creditor, x.amount) for _, x in world.books.rows(Obligation)] == [(DAVE, ALICE, 800)]


def test_omnibus_customers_keep_the_spin_off_of_their_seized_shares(monkeypatch):
    world = market()
    pool = ballots.with_pool(world)
    announce(world, SPIN_OFF)
    stop(world)
    with monkeypatch.context() as patch:
        patch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 2)
        world.refuse("order_too_wide", seizing(600, of=pool), *REGULATORS)
    world.do(seizing(450, of=pool), *REGULATORS)
    finish(world)
    assert [allocated(world.books, pool, NEW_SHARE, each) for each in (BOB, DAVE)] == [400, 200]
    assert world.books.holding(NEW_SHARE, pool).total == 1_200


# Elections


@pytest.mark.parametrize(("quantity", "converted"), [(100, 800), (300, 700), (1_000, 0)])
def test_a_seizure_after_the_deadline_takes_only_its_part_of_an_election(quantity, converted):
    world = market()
    world.do(Elect(ALICE, announce(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 2))).id, SHARE, 800), "alice")
    stop(world)
    world.do(seizing(quantity, power=Power.CLAWBACK), *REGULATORS)
    finish(world)
    assert (world.free("alice", NEW_SHARE), world.free("dave", SHARE)) == (2 * converted, quantity)


@pytest.mark.quick_cases("US0378331005CSDC-100-450")
@pytest.mark.parametrize(("asset", "quantity", "shares"), [(SHARE, 100, 450), (CASH, 1_010, 449), (CASH, 9_990, 0)])
def test_a_subscription_shrinks_to_the_rights_and_the_money_that_a_seizure_leaves(asset, quantity, shares):
    """Two rights buy a share for 0.20. Alice has subscribed with 1,000 rights and all of her 100.00."""
    world = market()
    world.do(Transfer(ALICE, BOB, CASH, world.free("alice", CASH) - 10_000), "alice")
    exercise = announce(world, terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1, 2), price=price("0.2")))
    world.do(Elect(ALICE, exercise.id, SHARE, 1_000), "alice")
    stop(world)
    world.do(seizing(quantity, asset=asset), *REGULATORS)
    finish(world)
    left = 10_000 - 20 * shares - quantity * (asset == CASH)
    assert (world.free("alice", NEW_SHARE), world.free("alice", CASH)) == (shares, left)


# A freeze of all holders after the commit point

PAYING = {
    # Alice's outturns for her 1,000 shares, of which she elects 100 for the last option.
    "merger": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), outturn(CASH, 1)), 2_000, 100_000),
    "choice": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), outturn(CASH, 1, option=2)), 1_800, 10_000),
    "spin-off": (terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2)), 2_000, 0),
    "tender": (terms_of(Kind.TENDER, outturn(CASH, 1)), 0, 10_000),
}


def freezing():
    return by_authority(power=Power.FREEZE, asset=SHARE, catches_later=True)


def usable(world):
    return [disposable(world.books, world.place, asset, ALICE) for asset in (NEW_SHARE, CASH)]


@pytest.mark.quick_cases("5-tender")
@pytest.mark.parametrize("kind", PAYING)
@pytest.mark.parametrize("version", [5, 6])
def test_a_freeze_of_all_holders_after_the_commit_point_holds_the_outturns(monkeypatch, kind, version):
    world, (terms, shares, money) = market(), PAYING[kind]
    faults, world.rules_version, before = Faults(monkeypatch, world), version, usable(world)
    terms = faults.park(announce(world, terms), Step.PREPARE if terms.is_mandatory else Step.SETTLE_ELECTIONS)
    if terms.is_elective:
        world.do(Elect(ALICE, terms.id, SHARE, 100, terms.options), "alice")
    run_to(world, at(TODAY + 1, 0, 10))
    world.rules_version = 6
    world.do(order := freezing(), *REGULATORS)
    faults.repair()
    assert (carry_out(world, terms).lapsed, usable(world)) == ("", before)
    world.do([Transfer(ISSUER, BOB, NEW_SHARE, 1), Appeal(order.id, ALICE, bytes(32))], "issuer", "alice")
    world.do(release(order), *REGULATORS)
    assert usable(world) == [before[0] + shares, before[1] + money]


def test_a_freeze_of_all_holders_is_refused_by_name_while_too_many_are_being_paid(monkeypatch):
    monkeypatch.setattr(register_closure, "_MAX_FROZEN", 1)
    world = market(due_per_block=1)
    merger = announce(world, PAYING["merger"][0])
    carry_out(world, merger, Step.COUNT_POSITIONS)
    copy(world).do(freezing(), *REGULATORS)
    carry_out(world, merger, Step.PREPARE)
    rule = f"action {merger.id.hex()[:8]} pays over 1 holders: freeze parties instead"
    world.refuse("order_too_wide", freezing(), *REGULATORS, rule=rule)
    world.do(by_authority(power=Power.FREEZE, party=ALICE, asset=SHARE), *REGULATORS)


# A seizure that a conversion defers


def with_deferred_seizure(monkeypatch, earlier, order=lambda _: seizing(400)):
    """The conversion is parked past a record date before the order, which pays 0.05, and one after it, for 0.01."""
    world, (terms, asset, _) = market(), EARLIER[earlier]
    faults, made = Faults(monkeypatch, world), order(world)
    faults.park(announce(world, terms), Step.CONVERT_POSITIONS)
    funded(world, asset, TODAY + 1)
    funded(world, asset, TODAY + 3, amount=1, funding=1_000_000)
    run_to(world, at(TODAY + 2, 9))
    world.do(made, *REGULATORS)
    run_to(world, at(TODAY + 5, 9))
    return world, faults, made


@pytest.mark.quick_cases("US0378331005CSDC-0-merger")
@pytest.mark.parametrize("earlier", ["split", "merger"])
@pytest.mark.parametrize(("asset", "quantity"), [(SHARE, 400), (SHARE, 0), (b"", 0)])
def test_a_deferred_seizure_counts_from_its_own_time(monkeypatch, earlier, asset, quantity):
    world, faults, _ = with_deferred_seizure(monkeypatch, earlier, lambda _: seizing(quantity, asset=asset))
    before, (_, new, ratio) = cash(world, "alice", "dave"), EARLIER[earlier]
    faults.repair()
    finish(world)
    had, lost = 1_000 * ratio, (quantity or 1_000) * ratio
    assert (world.free("dave", new), gains(world, before, "alice", "dave")) == (lost, [5 * had + had - lost, lost])


def test_a_deferred_seizure_that_is_released_holds_no_record_date(monkeypatch):
    world, faults, order = with_deferred_seizure(monkeypatch, "split")
    before = cash(world, "alice", "dave")
    world.do(release(order), *REGULATORS)
    faults.repair()
    finish(world)
    assert gains(world, before, "alice", "dave") == [18_000, 0]


def test_a_deferred_seizure_of_a_large_omnibus_account_precedes_a_later_record_date(monkeypatch):
    monkeypatch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 2)
    world, faults, _ = with_deferred_seizure(monkeypatch, "split", lambda x: seizing(600, of=ballots.with_pool(x)))
    before = cash(world, "dave")
    faults.repair()
    finish(world)
    assert (world.free("dave", SHARE), gains(world, before, "dave")) == (1_800, [1_800])


def test_a_seizure_of_all_assets_that_meets_two_conversions_counts_from_its_own_time(monkeypatch):
    """Alice holds both converting securities and a third one."""
    world = market()
    faults = Faults(monkeypatch, world)
    world.do(Transfer(ISSUER, ALICE, NEW_SHARE, 100), "issuer")
    for asset in (SHARE, BOND):
        faults.park(announce(world, terms_of(Kind.SPLIT, outturn(asset, 3), asset=asset)), Step.CONVERT_POSITIONS)
    closes_ms = at(TODAY + 9)
    votes = [ballots.call(world, assets=(x,), record_day=TODAY + 3, closes_ms=closes_ms) for x in (SHARE, NEW_SHARE)]
    funded(world, SHARE, TODAY + 3, days=4)
    run_to(world, at(TODAY + 2, 9))
    world.do(seizing(0, asset=b""), *REGULATORS)
    run_to(world, at(TODAY + 5, 9))
    faults.repair()
    before = cash(world, "alice", "dave")
    finish(world)
    assert gains(world, before, "alice", "dave") == [0, 15_000]
    assert [ballots.votes_of(world, each, "alice", "dave") for each in votes] == [[0, 3_000], [0, 100]]


@pytest.mark.slow
@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("expires", [False, True])
def test_record_dates_do_not_outwait_a_seizure_whose_task_has_faulted(monkeypatch, is_cancelled, expires):
    expires_ms = at(TODAY + 6) * expires
    world, faults, order = with_deferred_seizure(monkeypatch, "split", lambda _: seizing(400, expires_ms=expires_ms))
    before = cash(world, "alice", "dave")
    with monkeypatch.context() as patch:
        patch.setattr(agenda, "HANDLERS", {**HANDLERS, DueKind.SPREAD_FREEZE: lambda *_: {}["a fault"]})
        faults.repair()
    [task] = [key[1:42] for key, _ in world.books.rows(Parked)]
    if is_cancelled:
        world.do(CancelTask(by=ALICE, task=task), "alice", "dave", *REGULATORS)
    if not expires:
        world.do(release(order), *REGULATORS)
    finish(world)
    assert gains(world, before, "alice", "dave") == [18_000, 0]
    assert not any(world.books.rows(DeferredOrder))


def test_a_later_redemption_pays_the_target_of_a_deferred_seizure(monkeypatch):
    world = market()
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, EARLIER["split"][0]), Step.CONVERT_POSITIONS)
    funded(world, SHARE, TODAY + 4, ActionKind.REDEMPTION)
    run_to(world, at(TODAY + 2, 9))
    world.do(seizing(400), *REGULATORS)
    run_to(world, at(TODAY + 5, 9))
    before = cash(world, "alice", "dave")
    faults.repair()
    finish(world)
    assert gains(world, before, "alice", "dave") == [3_000, 2_000]


@pytest.mark.quick_cases("terms0-10")
@pytest.mark.parametrize("step", [Step.RESTATE, None])
@pytest.mark.parametrize("terms", [{"power": Power.FREEZE}, {"power": Power.CLAWBACK, "target": DAVE, "quantity": 400}])
def test_an_order_over_shares_that_a_merger_has_exchanged_is_refused_with_or_without_a_delay(monkeypatch, step, terms):
    world = market()
    Faults(monkeypatch, world).park(announce(world, EARLIER["merger"][0]), step)
    run_to(world, at(TODAY + 2, 9))
    world.refuse("order_short", by_authority(account=ALICE, asset=SHARE, **terms), *REGULATORS)
    world.do(by_authority(account=ALICE, asset=NEW_SHARE, **terms), *REGULATORS)
    assert disposable(world.books, world.place, NEW_SHARE, ALICE) == (1_600 if "target" in terms else 0)
