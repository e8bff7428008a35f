"""The balances and exemptions at the cut-off decide a penalty, and an exemption's end keeps the queue's order."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.exemptions import PastExemption
from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings import pacing
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority, release
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, DAVE, agreed, charges, market, run, sold
from tests.market.market_world import CASH, SHARE, account, with_money
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, matched, state

CUT_OFF_MS = at(TODAY, 16, 0, 0, 999)
SIGNERS = "alice", "bob", "dave", "regulator", "court", "csdc"
SELLER_PAYS, BUYER_PAYS = [(0, ALICE, 5_00, "paid")], [(0, BOB, 2_50, "paid")]


def do_at(world, time_ms, operations):
    run(world, time_ms - 1)
    world.do(operations, *SIGNERS, at_ms=time_ms)


@pytest.mark.quick_cases("in the last block-1-False")
@pytest.mark.parametrize(("order", "is_cancelled"), [(1, False), (-1, False), (1, True)])
@pytest.mark.parametrize(
    ("debit_ms", "credit_ms", "expected"),
    [(0, 10, SELLER_PAYS), (-10, 0, BUYER_PAYS), (1, 10**6, BUYER_PAYS), (-(10**7), 1, SELLER_PAYS)],
    ids=["in the last block", "restored in time", "after the cut-off", "before the attempt"],
)
def test_a_short_buyer_pays_unless_the_seller_is_short_too(debit_ms, credit_ms, expected, order, is_cancelled):
    world, legs = market(), [leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 10**9)]
    trade = matched(world, legs[::order], calendar="TARGET")
    steps = {debit_ms: Transfer(ALICE, DAVE, SHARE, 1), credit_ms: Transfer(DAVE, ALICE, SHARE, 1)}
    if is_cancelled:
        steps[20] = [Cancel(trade, ALICE), Cancel(trade, BOB)]
    for offset_ms in sorted(steps):
        do_at(world, CUT_OFF_MS + offset_ms, steps[offset_ms])
    run(world, at(TODAY, 17))
    assert charges(world) == expected
    assert [*world.books.rows(CoverCheck), *world.books.rows(CutOffBalance)] == []


def exemption(kind):
    """Return a market, and the operations that begin and end an exemption of Alice's sales in it."""
    world = with_money(market(), attested=10**9)
    if kind == "quarantine":
        return world, *(Quarantine(account("regulator"), CASH, on, bytes(32)) for on in (True, False))
    if kind == "suspension":
        described = Describe(CSDC, SHARE, Nature.NATIVE, "ESVUFR", "", "ACME", "CNY", 0, 0, 0, "CN")
        active = SetStatus(CSDC, SHARE, InstrumentStatus.ACTIVE)
        world.do([Accredit(CSDC, account("issuer"), 0), described, active], "csdc", "issuer")
        return world, replace(active, status=InstrumentStatus.SUSPENDED), active
    scope = {"party": ALICE} if kind == "party" else {"account": ALICE, "asset": SHARE}
    freeze = by_authority(power=Power.FREEZE, catches_later=True, **scope)
    return world, freeze, release(freeze)


@pytest.mark.quick_cases("freeze-0-10", "quarantine-1-1000000")
@pytest.mark.parametrize(("begin_ms", "end_ms"), [(0, 10), (1, 10**6), (-10, 0), (1, 10)])
@pytest.mark.parametrize("kind", ["freeze", "party", "quarantine", "suspension"])
def test_only_an_exemption_at_the_cut_off_excuses_the_day(kind, begin_ms, end_ms):
    world, begin, end = exemption(kind)
    sold(world)
    do_at(world, CUT_OFF_MS + begin_ms, begin)
    do_at(world, CUT_OFF_MS + end_ms, end)
    run(world, at(TODAY, 17))
    assert [each[:3] for each in charges(world)] == ([] if begin_ms <= 0 < end_ms else [(0, ALICE, 50_00)])


@pytest.mark.slow
def test_a_freeze_that_expires_with_the_cut_off_excuses_a_cancelled_trade_and_retires():
    world, freeze, _ = exemption("freeze")
    world.set_parameters(retention_days=2)
    trade = sold(world)
    do_at(world, at(TODAY, 15), replace(freeze, expires_ms=CUT_OFF_MS))
    do_at(world, CUT_OFF_MS + 10, [Cancel(trade, ALICE), Cancel(trade, BOB)])
    run(world, at(TODAY, 17))
    assert charges(world) == []
    assert any(world.books.rows(PastExemption))
    world.pass_days(6)
    assert not any(world.books.rows(PastExemption))


@pytest.mark.quick_cases("freeze")
@pytest.mark.parametrize("kind", ["freeze", "quarantine", "suspension"])
def test_no_newer_trade_overtakes_when_an_exemption_ends(kind, monkeypatch):
    monkeypatch.setattr(pacing, "PAGE_ROWS", 2)
    world, begin, end = exemption(kind)
    world.do(calendar(real_time=True), "operator")
    legs = leg("alice", "bob", SHARE, 200), leg("bob", "alice", CASH, 1)
    older = agreed(world, [("alice", "bob", legs, "TARGET")] * 5)
    world.do(begin, *SIGNERS)
    newer = instruct("alice", [leg("alice", "dave", SHARE, 200)], "dave", calendar="TARGET")
    do_at(world, at(TODAY, 9), [end, newer, affirm(newer, "dave")])
    run(world, at(TODAY, 9, 1))
    outcomes = [state(world, each).settlement for each in (*older, newer.id)]
    assert outcomes == [Settlement.SETTLED] * 5 + [Settlement.FAILING]
