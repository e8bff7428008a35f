"""Everything at once in one market, with so few tasks a block that transactions meet every phase of a close.

The world compares both cores after each block, and lets no scheduled task refuse.
"""

import random

import pytest

from p2pledger.market.conditions.holders import HolderSum, miscounts
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.netting.cycles import Brings, Gives, Net, Short
from p2pledger.market.features.netting.invariants import check_netting
from p2pledger.market.features.orders.invariants import check_orders
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow, Position
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market import credit, fails
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.netting import CloseCycle, DeclareDefault, NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.bonds import live
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.netting.house import NET, PEOPLE, SSE, house, join, publish, run, traded
from tests.market.market_world import BOND, CASH, World, account, with_money
from tests.market.trading import TODAY, at, dvp, lock, settle
from tests.market.walk.credit import recount_credit


def quarantine(on: bool, fate: LockedTrades = LockedTrades.SETTLE) -> Quarantine:
    return Quarantine(account("regulator"), CASH, on, bytes(32), fate)


def drawn(world: World, dice: random.Random) -> bytes:
    """A signed transaction, which may well be refused."""
    names = dice.sample(PEOPLE, 2)
    (who, other), today = map(account, names), world.now_ms // DAY_MS
    asset, amount = dice.choice([(BOND, dice.randint(1, 30)), (CASH, dice.randint(1, 3_000))])
    legs = dvp(*names, dice.randint(2, 30), dice.randint(100, 3_000))
    choices: list[Operation] = [
        *[traded(legs, settle_day=today + dice.choice((0, 0, 1)), salted=dice.randbytes(16))] * 8,
        Transfer(who, other, asset, amount),
        credit.CommitUnits(who, SSE, asset, amount),
        credit.ReserveUnits(SSE, who, asset, amount),
        CloseCycle(NET, next(world.books.rows(MarketRow))[1].cycle),
        quarantine(False),
    ]
    if waiting := [key for key, row in world.books.rows(InstructionRow) if row.is_open]:
        trade = dice.choice(waiting)
        first = legs_of(world.books, trade)[0]
        shares = fails.Allocation(first.taker, first.amount - 1), fails.Allocation(other, 1)
        choices += [
            dice.choice((lock, settle))(trade, "sse"),
            dice.choice((SetHold(trade, first.giver, True), Cancel(trade, who))),
            fails.SettlePart(trade, first.giver, BOND, 1),
            fails.AllocateBlock(trade, first.taker, BOND, shares, (first.giver,)),
        ]
    if dice.random() < 0.05:
        choices = [
            DeclareDefault(who, NET),
            CloseDay(SSE, NET, today, "storm"),
            quarantine(True, dice.choice(list(LockedTrades))),
            by_authority(power=Power.FREEZE, account=who, asset=asset),
            by_authority(power=Power.CLAWBACK, account=who, asset=asset, target=other, catches_later=amount % 2 == 1),
        ]
    return world.signed(dice.choice(choices), "sse", "dealer", "regulator", "court", *PEOPLE)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_nothing_is_left_over_after_busy_days(seed: int) -> None:
    dice = random.Random(seed)
    mode, central = [(NettingMode.BOTH, ""), (NettingMode.BOTH, "dealer"), (NettingMode.CASH, "")][seed % 3]
    holds = {name: {BOND: 30, CASH: 4_000} for name in (*PEOPLE, "dealer")}
    world = with_money(house(mode, central=central, due_per_block=dice.choice((8, 24)), issuer={CASH: 10**6}, **holds))
    join(world, *PEOPLE, cap=2_000, cover={CASH: 2_000})
    publish(world, BOND, "1")
    fund(world, announced(world, payment_day=TODAY + 2), 100_000)
    terms: list[Operation] = [
        fails.SetFailRules(SSE, NET, CASH, (account("auditor"),), fails.EU_2017_389, greatest_age=9)
    ]
    for who in map(account, holds):
        terms += [fails.AllowPartial(who, True), fails.AuthorisePenalties(who, NET, CASH, 10)]
        terms.append(credit.SetLimit(SSE, who, credit.LimitKind.VENUE, CASH, 20_000))
    if seed % 2:
        terms.append(SetHolderRules(account("csdc"), BOND, (), (), (), 20, 0))
    world.do(terms, "sse", "csdc", *holds)
    for day, hour in ((0, 10), (0, 14), (1, 9), (1, 14), (2, 10)):
        for second in range(-4, dice.randint(1, 25)):
            world.block(drawn(world, dice), drawn(world, dice), at_ms=at(TODAY + day, hour) + 1_000 * second)
            recount_credit(world.books)
    world.do(quarantine(False), "regulator")
    world.checked = world.witnessed = False
    live(world, TODAY + 43)  # Day by day: a jump of the clock is an outage, which delays expiry.
    run(world, at(TODAY + 43, 15))
    books = world.books
    recount_credit(books)
    trades = [row for _, row in books.rows(InstructionRow)]
    assert any(row.final.height for row in trades)
    assert [row for row in trades if row.is_open and not row.is_locked and row.by != account("dealer")] == []
    assert any(row.is_open for row in trades) or not any(row.promised for _, row in books.rows(HolderSum))
    assert not [*check_orders(world.version), *miscounts(books)]
    assert not [row for kind in (Short, Gives, Brings) for row in books.rows(kind)]
    assert not [row for _, row in books.rows(Net) if row.paid_in or row.outstanding]
    assert not [row for _, row in books.rows(Encumbrance) if row.bucket is Bucket.PAID_IN]
    for key, row in books.rows(CommitmentRow):
        assert Position(key[1:33], key[33:49], key[49:]).units(books, row) <= row.used
    assert not list(check_netting(world.version))
