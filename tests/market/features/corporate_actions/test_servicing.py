"""A bond that services itself: who held it when the record day ended is paid, whatever the units were doing."""

from __future__ import annotations

import hashlib
import math
import os
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.engine.ledger.tables import Holding, Table, holding_key
from p2pledger.market.conditions.corporate_actions import ActionStatus, payment_for
from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.market.features.corporate_actions.servicing import RULES
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, Rounding, WithdrawAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.views import Actions, Income, Tasks
from p2pledger.primitives.text.rates import NO_RATE, read_rate
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import (
    ISSUER,
    PEOPLE,
    announced,
    coupon,
    fund,
    gains,
    market,
    money_of,
    row_of,
    run_to,
    told,
)
from tests.market.market_world import (
    BOND,
    BOND_ACROSS,
    BOND_LABEL,
    CASH,
    HOUR_MS,
    OTHER_CASH,
    SHARE,
    World,
    account,
    in_bulk,
    opened,
)
from tests.market.trading import TODAY, at, calendar, dvp, lock, matched, salt
from tests.sizes import sized


def test_the_holders_of_the_record_day_are_paid_and_the_rest_goes_back() -> None:
    world = market()
    action = announced(world)
    fund(world, action)
    assert world.free("issuer", CASH) == 60_000
    assert amount_in(world.books, CASH, ISSUER, Spot(Bucket.PAID_IN, action.id)) == 40_000
    before = money_of(world)
    world.do(Transfer(account("alice"), account("carol"), BOND, 400), "alice", at_ms=at(TODAY + 1) - 1)
    world.do(Transfer(account("alice"), account("dave"), BOND, 600), "alice", at_ms=at(TODAY + 1))
    run_to(world, at(TODAY + 1) + 5_000)
    row = row_of(world, action)
    assert (row.status, row.due, row.paid) == (ActionStatus.PAID, 30_000, 30_000)
    assert gains(world, before) == {"alice": 9_000, "bob": 15_000, "carol": 6_000}
    assert (world.free("issuer", CASH), world.holding("issuer", CASH).locked) == (70_000, 0)


def encumber(world: World) -> None:
    """Of alice's 1,000 bonds 100 are pledged, 200 in escrow, 300 sold and locked but not settled, and 50 frozen."""
    alice, bob = account("alice"), account("bob")
    world.do(Lock(alice, BOND, 100, bob), "alice")
    world.do(OpenEscrow(alice, salt(), BOND, 200, bob, after_ms=at(TODAY + 9), expires_ms=at(TODAY + 10)), "alice")
    sold = matched(world, dvp(quantity=300), settle_day=TODAY + 5)
    world.do(lock(sold, "alice"), "alice")
    world.do(by_authority(power=Power.PARTIAL_FREEZE, account=alice, asset=BOND, quantity=50), "regulator", "court")


def test_every_unit_earns_for_the_account_that_holds_it_whatever_it_is_doing() -> None:
    """Bob owes 51,000 units of money, of which an order finds 50,000: it catches what comes in."""
    world = market()
    bob, csdc = account("bob"), account("csdc")
    action = announced(world)
    fund(world, action)
    encumber(world)
    owed = {"account": bob, "asset": CASH, "quantity": 51_000, "catches_later": True, "target": csdc}
    world.do(by_authority(power=Power.CLAWBACK, **owed), "regulator", "court")
    before = money_of(world)
    taken = world.free("csdc", CASH)
    run_to(world, at(TODAY + 1))
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000 - 1_000}
    assert world.free("csdc", CASH) == taken + 1_000, "the order catches what comes in, as it does of any money"
    assert world.holding("alice", BOND).locked == 600, "units stay what they were"


def test_a_freeze_of_the_holder_reaches_what_he_is_paid() -> None:
    world = market()
    action = announced(world)
    fund(world, action)
    everything = by_authority(power=Power.FREEZE, account=account("bob"), catches_later=True)
    world.do(everything, "regulator", "court")
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}
    world.refuse("order_stops", Transfer(account("bob"), account("alice"), CASH, 1), "bob")


@pytest.mark.parametrize("power", [Power.FREEZE, Power.CLAWBACK])
def test_an_order_over_the_issuer_gets_what_is_left_over_and_nothing_else(power: Power) -> None:
    world = market()
    action = announced(world)
    fund(world, action)
    target = {"target": account("csdc")} if power is Power.CLAWBACK else {}
    world.do(by_authority(power=power, account=ISSUER, asset=CASH, **target), "regulator", "court")
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}
    if power is Power.CLAWBACK:
        assert (world.free("csdc", CASH), world.holding("issuer", CASH).total) == (70_000, 0)
    else:
        world.refuse("order_stops", Transfer(ISSUER, account("alice"), CASH, 1), "issuer")


@pytest.mark.parametrize(
    ("terms", "units", "paid"),
    [
        ({"amount": 10_000, "per": 100, "rate": "3%", "days": 1, "year_days": 2}, 100, 150),
        ({"amount": 10_000, "per": 1, "rate": "-0.2%", "days": 91, "year_days": 360}, 1_000, 0),
        ({"amount": 10_000, "per": 1, "rate": "0%", "days": 91, "year_days": 360}, 1_000, 0),
        ({"amount": 10_000, "per": 1, "rate": "3.6125%", "days": 91, "year_days": 360}, 7, 639),
        ({"amount": 1, "per": 2}, 3, 1),
        ({"amount": 1, "per": 2, "rounding": Rounding.HALF_UP}, 3, 2),
        ({"amount": 1, "per": 2, "rounding": Rounding.HALF_UP}, 1, 1),
        ({"amount": 1, "per": 2, "rounding": Rounding.HALF_EVEN}, 3, 2),
        ({"amount": 1, "per": 2, "rounding": Rounding.HALF_EVEN}, 1, 0),
        ({"amount": 1, "per": 3, "rounding": Rounding.HALF_EVEN}, 2, 1),
        ({"amount": 2**64 - 1, "per": 2**64 - 1}, 2**64 - 1, 2**64 - 1),
    ],
)
def test_what_a_holder_gets(terms: dict[str, Any], units: int, paid: int) -> None:
    """A 3% half-yearly bond pays 1.50 per 100 each time (Actual/Actual, ICMA)."""
    terms = {**terms, "rate": read_rate(terms["rate"]) if "rate" in terms else NO_RATE}
    assert payment_for(coupon(**terms), units) == paid


def test_a_rate_below_zero_pays_nothing_needs_no_money_and_debits_nobody() -> None:
    world = market()
    action = announced(world, amount=10_000, per=1, rate=read_rate("-0.2%"), days=91, year_days=360)
    before = {**money_of(world), "issuer": world.free("issuer", CASH)}
    run_to(world, at(TODAY + 1))
    row = row_of(world, action)
    assert (row.status, row.due, row.paid, row.holders) == (ActionStatus.PAID, 0, 0, 0)
    assert {**money_of(world), "issuer": world.free("issuer", CASH)} == before


def test_nobody_is_paid_until_all_can_be_and_then_at_once() -> None:
    world = market()
    action = announced(world)
    fund(world, action, 29_999)
    before = money_of(world)
    run_to(world, at(TODAY + 3))
    assert (row_of(world, action).status, row_of(world, action).missing) == (ActionStatus.RECORDED, 1)
    assert gains(world, before) == {}
    world.refuse("zero_amount", FundAction(action.id, CASH, 0), "issuer")
    fund(world, action, 1)
    run_to(world, world.now_ms + 1_000)
    assert row_of(world, action).status is ActionStatus.PAID
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}
    world.refuse("action_closed", FundAction(action.id, CASH, 1), "issuer", rule="it is paid")


def test_it_is_corrected_or_withdrawn_until_the_record_day_ends() -> None:
    world = market()
    action = announced(world)
    fund(world, action)
    corrected = replace(action, amount=75, record_day=TODAY + 1, payment_day=TODAY + 2)
    world.do(corrected, "issuer", "csdc")
    other_money = replace(corrected, money=OTHER_CASH)
    world.refuse("bad_action", other_money, "issuer", "csdc", rule="another asset, or other money than was paid in")
    before = money_of(world)
    run_to(world, at(TODAY + 2) - HOUR_MS)
    assert row_of(world, action).status is ActionStatus.ANNOUNCED, "its first record day is forgotten"
    run_to(world, at(TODAY + 2))
    assert gains(world, before) == {"alice": 7_500, "bob": 7_500}
    world.refuse("action_closed", corrected, "issuer", "csdc", rule="it is paid")

    other = announced(world, record_day=TODAY + 5, payment_day=TODAY + 6)
    fund(world, other, 10_000)
    free = world.free("issuer", CASH)
    world.do(WithdrawAction(other.id), "issuer", "csdc")
    assert (world.free("issuer", CASH), row_of(world, other).status) == (free + 10_000, ActionStatus.WITHDRAWN)
    world.refuse("action_closed", WithdrawAction(other.id), "issuer", "csdc", rule="it is withdrawn")
    assert world.wait_until(at(TODAY + 9)).due.cost == 0


def test_the_clock_and_the_days_are_those_of_the_register() -> None:
    """Shanghai is eight hours ahead: its record day ends at 16:00 UTC. Its payment day is closed at short notice."""
    world = market()
    shanghai = calendar("CHINA", by="csdc", utc_offset_minutes=480, holidays=(TODAY + 3,))
    world.do(shanghai, "csdc")
    holiday = coupon(calendar="CHINA", payment_day=TODAY + 3)
    named = "calendar CHINA: next open day Friday 2026-03-06"
    world.refuse("bad_action", holiday, "issuer", "csdc", rule=named)
    action = announced(world, calendar="CHINA")
    fund(world, action)
    world.do(Transfer(account("alice"), account("carol"), BOND, 500), "alice", at_ms=at(TODAY, 15, 59))
    world.do(Transfer(account("alice"), account("dave"), BOND, 500), "alice", at_ms=at(TODAY, 16))
    world.do(CloseDay(account("csdc"), "CHINA", TODAY + 1, "Typhoon"), "csdc")
    before = money_of(world)
    run_to(world, at(TODAY + 2, 5, 59))
    assert gains(world, before) == {}
    assert row_of(world, action).pay_ms == at(TODAY + 2, 6)
    run_to(world, at(TODAY + 2, 6))
    assert gains(world, before) == {"alice": 7_500, "bob": 15_000, "carol": 7_500}


@pytest.mark.parametrize(
    ("terms", "reason", "rule"),
    [
        ({"asset": BOND_ACROSS}, "unauthorised", ""),
        ({"money": SHARE}, "wrong_money", ""),
        ({"amount": 0}, "bad_action", "an amount of nothing, or for nothing"),
        ({"per": 0}, "bad_action", "an amount of nothing, or for nothing"),
        ({"days": 30}, "bad_action", "days without a year, or a year without days"),
        ({"record_day": TODAY - 1}, "bad_action", "the record day has ended"),
        ({"payment_day": TODAY}, "bad_action", "the payment day is not after the record day"),
        ({"calendar": "MARS"}, "unknown_calendar", "calendar MARS"),
    ],
)
def test_what_does_not_fit_is_refused_by_name(terms: dict[str, Any], reason: str, rule: str) -> None:
    world = market()
    world.refuse(reason, coupon(**terms), "issuer", "csdc", rule=rule)


@pytest.mark.slow
def test_only_the_issuer_announces_with_the_keeper_and_not_too_much_at_once() -> None:
    world = market()
    foreign = replace(coupon(), by=account("alice"))
    world.refuse("not_permitted", foreign, "alice", "csdc", rule="the issuer announces what his asset pays")
    world.refuse("unauthorised", coupon(), "issuer")
    world.refuse("unknown_action", WithdrawAction(bytes(32)), "issuer", "csdc")
    for _ in range(64):
        announced(world, record_day=TODAY + 5, payment_day=TODAY + 6)
    world.refuse("bad_action", coupon(), "issuer", "csdc", rule="64 others of the asset are open")


class Counting:
    """A state that counts what is read of it."""

    def __init__(self, version: core.Version) -> None:
        self.version, self.read = version, 0

    def get(self, table: int, key: bytes) -> bytes | None:
        self.read += 1
        return self.version.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 2**32
    ) -> list[tuple[bytes, bytes]]:
        page = self.version.scan(table, prefix, after, limit)
        self.read += len(page)
        return page


def test_an_announcement_costs_the_same_however_many_were_withdrawn_before() -> None:
    world = market()

    def cost() -> int:
        state = Counting(world.version)
        RULES[AnnounceAction].execute(Books(state), coupon(), world.place)
        return state.read

    before = cost()
    for _ in range(20):
        world.do(WithdrawAction(announced(world).id), "issuer", "csdc")
    assert cost() == before


def test_holders_are_written_down_over_many_blocks_while_the_asset_moves() -> None:
    """Two holders a block: whoever moves first has what he had, and the bulk path gets the asset back."""
    world = market(due_per_block=2)
    for number in range(20):
        world.do(Issue(BOND, world.open("alice", f"holder-{number}"), 10 * number + 10), "issuer")
    action = announced(world)
    fund(world, action, 61_500 + 7)
    pay = Transfer(account("alice"), account("bob"), BOND, 1)
    assert in_bulk(world, pay, "alice")
    world.now_ms = at(TODAY + 1) - 1_000
    held = {key[16:]: row.total for key, row in world.books.rows(Holding, BOND)}
    money = {holder: world.books.holding(CASH, holder).total for holder in held}
    people = [account(name) for name in PEOPLE]
    steps = 0
    while steps < 100 and row_of(world, action).status < ActionStatus.RECORDED:
        source, target = people[steps % 4], people[(steps + 1) % 4]
        free = world.books.holding(BOND, source).free
        if free:
            signer = PEOPLE[steps % 4]
            is_done = in_bulk(world, Transfer(source, target, BOND, free), signer)
            assert is_done == (row_of(world, action).status > ActionStatus.RECORDING)
        else:
            world.outcome(())
        steps += 1
    assert steps > 8
    asset = world.books.asset(BOND)
    assert asset is not None
    assert not asset.flags & AssetFlag.RECORDED
    holder = next(name for name in PEOPLE if world.free(name, BOND))
    other = next(name for name in PEOPLE if name != holder)
    assert in_bulk(world, Transfer(account(holder), account(other), BOND, 1), holder)
    while world.now_ms < at(TODAY + 1, 1) and row_of(world, action).status is not ActionStatus.PAID:
        assert world.outcome(()).due.cost <= 4, "a bounded share of each block"
    assert {who: world.books.holding(CASH, who).total - money[who] for who in held} == {
        who: units * 15 for who, units in held.items()
    }
    row = row_of(world, action)
    assert row.paid == row.due == sum(held.values()) * 15
    assert world.free("issuer", CASH) == 100_000 - row.paid


def test_a_node_that_is_rebuilt_from_a_snapshot_goes_on_where_it_was() -> None:
    """All that is known of a payment stands in the state: nobody is forgotten, or paid twice."""
    world = market(due_per_block=1)
    action = announced(world)
    fund(world, action)
    before = money_of(world)
    world.wait_until(at(TODAY + 1))
    while world.now_ms < at(TODAY + 1, 1) and row_of(world, action).status is not ActionStatus.PAID:
        world.version = import_chunks(export_chunks(world.version), root=world.version.root())
        world.outcome(())
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}


@pytest.mark.slow
def test_many_holders_are_paid_within_a_bounded_share_of_each_block() -> None:
    world = market()
    world.checked = False
    count = sized(5_000, full=100_000)
    every = int(os.environ.get("P2PLEDGER_WITNESS_EVERY", sized("4", full="16")))

    def cost_of_next_block() -> int:
        """These blocks are alike, so only some are executed a second time."""
        world.witnessed = world.height % every == 0
        cost = world.outcome(()).due.cost
        world.witnessed = True
        return cost

    encumber(world)
    holders = {hashlib.sha256(f"holder {number}".encode()).digest(): 1 + number % 997 for number in range(count)}
    with world.version.branch() as branch:
        bond, someone = world.books.asset(BOND), branch.get(Table.ACCOUNTS, account("alice"))
        assert bond is not None
        assert someone is not None
        branch.put(Table.ASSETS, BOND, replace(bond, issued=bond.issued + sum(holders.values())).encode())
        for holder, units in holders.items():
            branch.put(Table.ACCOUNTS, holder, someone)
            branch.put(Table.HOLDINGS, holding_key(BOND, holder), Holding(units).encode())
        world.version = branch.commit()
    paid_in = 10**9
    world.do(Issue(CASH, ISSUER, paid_in), "icbc")
    action = announced(world, amount=155)
    fund(world, action, paid_in)
    before = money_of(world)
    world.wait_until(at(TODAY + 1))
    blocks = 1
    while blocks < 1_000 and row_of(world, action).status is not ActionStatus.PAID:
        assert 0 < cost_of_next_block() < 1_024 + 4 * 128
        blocks += 1
    assert blocks == math.ceil((count + 2) / 512 + (count + 2) / 256), "a block records 512 holders, or pays 256"
    assert gains(world, before) == {"alice": 15_500, "bob": 15_500}
    for holder, units in holders.items():
        assert world.books.holding(CASH, holder).total == units * 155 // 10
    paid = sum(units * 155 // 10 for units in holders.values()) + 2 * 15_500
    assert (row_of(world, action).paid, world.free("issuer", CASH)) == (paid, 100_000 + paid_in - paid)

    redemption = announced(
        world, kind=ActionKind.REDEMPTION, per=1, amount=2, record_day=TODAY + 1, payment_day=TODAY + 2
    )
    fund(world, redemption, 2 * (sum(holders.values()) + 2_000))
    before, world.now_ms = money_of(world), at(TODAY + 2)
    while cost := cost_of_next_block():
        assert cost < 1_024 + 128
    assert gains(world, before) == {"alice": 2 * 350, "bob": 2_000}
    assert (world.holding("alice", BOND).total, world.holding("issuer", CASH).locked) == (650, 2 * 650)
    for holder, units in holders.items():
        assert world.books.holding(CASH, holder).total == units * 155 // 10 + 2 * units
    assert check_conservation(world.version) == []


def test_holders_and_issuer_see_what_is_due_and_what_happens_next() -> None:
    world = market()
    action = announced(world)
    alice = account("alice")

    [line] = told(world, Income, "income", alice).lines
    assert (line.units, line.amount, line.is_fixed) == (1_000, 15_000, False)
    assert line.next == "who holds it at the end of 2026-03-02 is paid"
    run_to(world, at(TODAY + 1))
    world.do(Transfer(alice, account("bob"), BOND, 1_000), "alice")
    missing = "issuer has to pay in 300.00 CNY@ICBC more; then all holders are paid at once"
    missing += "; otherwise pro rata from 2026-04-02T00:00:00Z on"
    [line] = told(world, Income, "income", alice).lines
    assert (line.units, line.amount, line.is_fixed, line.next) == (1_000, 15_000, True, missing)
    [row] = told(world, Actions, "actions", BOND).lines
    assert (row.action, row.status, row.due, row.holders, row.next) == (action.id, "recorded", 30_000, 2, missing)
    [task] = told(world, Tasks, "tasks", ISSUER).lines
    assert (task.what, task.sentence) == ("fund_action", f"interest of {BOND_LABEL}: {missing}")
    fund(world, action)
    run_to(world, world.now_ms + 1_000)
    assert told(world, Income, "income", alice).lines == told(world, Tasks, "tasks", ISSUER).lines == ()
    [row] = told(world, Actions, "actions", BOND).lines
    assert (row.status, row.paid, row.next) == ("paid", 30_000, "")


def test_terms_beyond_all_money_stop_no_block_and_pay_nobody() -> None:
    """A slip of the issuer: a holder would get more than 64 bits can say."""
    world = market(due_per_block=1)
    action = announced(world, per=1, amount=2**60)
    fund(world, action)
    before = money_of(world)
    world.do(Transfer(account("alice"), account("carol"), BOND, 400), "alice", at_ms=at(TODAY + 1))
    run_to(world, at(TODAY + 1) + 5_000)
    row = row_of(world, action)
    assert (row.status, row.due) == (ActionStatus.RECORDED, U64_MAX)
    assert gains(world, before) == {}
    [line] = told(world, Income, "income", account("alice")).lines
    assert (line.units, line.amount) == (1_000, U64_MAX)


def test_who_buys_when_his_turn_has_passed_is_due_nothing() -> None:
    """The holders are written down in the order of their accounts, one a block."""
    world = market(due_per_block=1)
    first = min(account("alice"), account("bob"))
    late = world.open("alice", next(name for name in map(str, count()) if opened("alice", name) < first))
    action = announced(world)
    world.wait_until(at(TODAY + 1))
    world.do(Transfer(account("alice"), late, BOND, 5), "alice")
    assert row_of(world, action).status is ActionStatus.RECORDING
    assert told(world, Income, "income", late).lines == ()
