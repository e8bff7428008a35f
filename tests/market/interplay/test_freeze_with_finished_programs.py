"""A broker uses one program for each deal. All have finished and hold nothing, and a regulator freezes an amount."""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.parties import accounts_of, live_accounts_of
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.programs import SweepProgram
from tests.market.authority import by_authority, release
from tests.market.features.programs.assembly import call, deployment, finish, functions
from tests.market.market_world import CASH, account, founded

BROKER = account("broker")


@pytest.mark.slow
def test_a_party_can_be_partly_frozen_after_256_finished_programs():
    world = founded()
    world.witnessed = world.checked = False
    world.do(Issue(CASH, BROKER, 100_000), "icbc")
    first = deployment(world, functions(end=finish(BROKER)))
    for number in range(256):
        deal = replace(first, salt=number.to_bytes(16, "big"))
        receipts = world.block(world.signed(deal, "broker"), world.signed(call(deal.id, "end"), "alice"))
        assert all(each.succeeded for each in receipts)
    world.pass_days(1)
    world.do(by_authority(power=Power.PARTIAL_FREEZE, party=BROKER, asset=CASH, quantity=500), "regulator", "court")


@pytest.fixture
def few_accounts(monkeypatch):
    """One quantity is held over 3 accounts, and a party has 6."""
    for module in ("conditions.account_counts", "conditions.orders", "features.orders.rules"):
        monkeypatch.setattr(f"p2pledger.market.{module}.MAX_ACCOUNTS_TOGETHER", 3)
    for module in ("conditions.parties", "conditions.orders", "features.programs.rules"):
        monkeypatch.setattr(f"p2pledger.market.{module}.MAX_ACCOUNTS", 6)


def deals(world, count):
    """Return programs that have finished in favour of Dave."""
    programs = []
    for _ in range(count):
        deal = replace(deployment(world, functions(end=finish(account("dave")))), salt=world.height.to_bytes(16))
        world.do(deal, "broker")
        world.do(call(deal.id, "end"), "alice")
        programs.append(deal.id)
    return programs


def test_programs_that_finished_under_version_5_make_room_for_new_ones(few_accounts):
    world = founded()
    world.rules_version = 5
    old = deals(world, 5)
    world.refuse("program_limit", deployment(world, functions(end="")), "broker")
    world.rules_version = 6
    [new] = deals(world, 1)[:1]
    assert [*live_accounts_of(world.books, BROKER)] == [BROKER, new]
    listed = [*accounts_of(world.books, BROKER)]
    assert (len(listed), set(listed[2:]) < set(old)) == (6, True)


def test_a_partial_freeze_still_holds_what_a_finished_program_has_and_bars_no_deployment(few_accounts):
    world = founded()
    first, *_ = deals(world, 4)
    world.do([Issue(CASH, BROKER, 200), Issue(CASH, first, 1_000)], "icbc")
    freeze = by_authority(power=Power.PARTIAL_FREEZE, party=BROKER, asset=CASH, quantity=500, catches_later=True)
    world.do(freeze, "regulator", "court")
    world.refuse("order_stops", Transfer(BROKER, account("bob"), CASH, 1), "broker")
    world.refuse("order_stops", SweepProgram(account("dave"), first, CASH, 701), "dave")
    world.do(SweepProgram(account("dave"), first, CASH), "dave")
    assert (world.free("dave", CASH), check_invariants(world.version)) == (700, [])
    deals(world, 8)
    world.do(release(freeze), "regulator", "court")
    world.do(SweepProgram(account("dave"), first, CASH), "dave")
    assert world.free("dave", CASH) == 1_000


def test_a_freeze_binds_finished_programs_beyond_the_accounts_that_it_flags(few_accounts):
    world = founded()
    programs = deals(world, 9)
    world.do([Issue(CASH, each, 1) for each in programs], "icbc")
    freeze = by_authority(power=Power.FREEZE, party=BROKER, catches_later=True)
    world.do(freeze, "regulator", "court")
    assert check_invariants(world.version) == []
    for each in programs:
        world.refuse("order_stops", SweepProgram(account("dave"), each, CASH, 1), "dave")


def test_an_order_over_present_holdings_reaches_every_finished_program(few_accounts):
    world = founded()
    programs = deals(world, 9)
    world.do([Issue(CASH, each, 1) for each in programs], "icbc")
    world.do(by_authority(power=Power.FREEZE, party=BROKER, asset=CASH, catches_later=False), "regulator", "court")
    assert check_invariants(world.version) == []
    for each in programs:
        world.refuse("order_stops", SweepProgram(account("dave"), each, CASH, 1), "dave")
