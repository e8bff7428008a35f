"""Netting in the walks: what is drawn, and by which ways it moves units.

from        by                                                   to
free        post_cover; a market's task, up to a net debit       pledged; paid_in
paid_in     a scheduled task of the market                       the receivers in its cycle; the owner's free units
pledged     withdraw_cover, leave_market; a task, where the      the owner's free units; its creditors
            owner has debts or is in default
free        a scheduled task, up to a clearing debt              its creditor
free        the task that novates a trade, up to the agreed      the central counterparty; the member
            legs of a side that settles gross
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, OpenAction, payment_for
from p2pledger.market.conditions.markets import MarketRow, Member, default_id, market_of
from p2pledger.market.conditions.published import PublishedValue, published_key
from p2pledger.market.features.netting.cover import Debt
from p2pledger.market.features.netting.cycles import Entry, Net, cycle_id
from p2pledger.market.features.netting.debts import open_claim, open_gain
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.guarantees import has_sides
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement, legs_of
from p2pledger.primitives.market import netting
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.market.netting import NettingMode, side_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BOND, CASH, DAY_MS, OTHER_CASH, SHARE, account
from tests.market.trading import calendar
from tests.market.walk.charges import with_charges

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Spot, Ways

MARKETS = {
    "BOTH": (NettingMode.BOTH, CASH, b""),
    "CENTRAL": (NettingMode.BOTH, CASH, account("dealer")),
    "CAPPED": (NettingMode.CASH, OTHER_CASH, b""),
}


def drawn(room: Room, kind: type[Operation]) -> list[Operation]:
    """A transaction with an operation of netting, and with what that needs."""
    name = room.pick(tuple(MARKETS))
    market = market_of(room.books, name)
    if market is None:
        opened = [calendar(each, weekend=(), opening=0, cut_off=1_440) for each in MARKETS]
        return [*opened, *[_terms(room, each) for each in MARKETS]]
    who, money = room.person(), market.money
    other = room.other(who)
    post = netting.PostCover(who, name, money, 500)
    joins = [netting.JoinMarket(each, name, money, 0, market.terms) for each in (who, other)]
    capped = netting.JoinMarket(who, name, money, room.pick((500, 500, 10**9)), market.terms)
    trades = [*_trade(room, market, other, who), *_trade(room, market, who, other)]
    close = netting.CloseCycle(name, market.cycle)
    price = PublishValue(account("court"), asset_text(SHARE), room.today, "9")
    needs_side = market.central_counterparty and not has_sides(room.books, market)
    operations: list[Operation] = {
        netting.SetNetting: [_terms(room, name)],
        netting.JoinMarket: [post, joins[1], capped, *trades],
        netting.PostCover: [post, *(_guaranteed(room, market, price) if needs_side else trades)],
        netting.WithdrawCover: [post, netting.WithdrawCover(who, name, money, room.pick((100, 500, 900)))],
        netting.CloseCycle: [close, close] if room.one_in(4) else [*trades, close],
        netting.DeclareDefault: [*joins, *room.pick(([], [post, price, *trades])), netting.DeclareDefault(who, name)],
        netting.LeaveMarket: [joins[0], netting.LeaveMarket(who, name)],
    }[kind]
    return [room.spoilt(each) if isinstance(each, kind) and room.one_in(10) else each for each in operations]


def _terms(room: Room, name: str) -> Operation:
    mode, money, central = MARKETS[name]
    minute = room.now_ms % DAY_MS // 60_000 + room.dice.below(15)
    soon = range(minute, min(minute + 90, 1_440), 15) if room.one_in(2) else ()
    times = tuple(sorted({*soon, *range(minute % 360, 1_440, 360)}))
    return netting.SetNetting(account("operator"), name, mode, times, money, central, (), (account("court"),))


def _trade(room: Room, market: MarketRow, seller: bytes, buyer: bytes) -> list[Operation]:
    units, price = room.pick((1, 10, 100, 20_000)), room.pick((100, 400, 400, 10**7))
    return _instructed(room, market, seller, buyer, room.pick((BOND, SHARE)), units, price)


def _guaranteed(room: Room, market: MarketRow, price: PublishValue) -> list[Operation]:
    """A trade that is novated: the seller is short, neither side ever defaults, and at this price it needs no cap."""
    sides = account("icbc"), account("cmbc")
    is_published = room.books.row(PublishedValue, published_key(price.by, price.name, price.day)) is not None
    joins = [netting.JoinMarket(each, market.name, market.money, 0, market.terms) for each in sides]
    return [*joins, *([] if is_published else [price]), *_instructed(room, market, *sides, SHARE, 10**6, 9 * 10**8)]


def _instructed(
    room: Room, market: MarketRow, seller: bytes, buyer: bytes, asset: bytes, units: int, price: int
) -> list[Operation]:
    legs = (Leg(seller, buyer, asset, units), Leg(buyer, seller, market.money, price))
    made = Instruct(seller, room.salt(), Origin.PARTY, buyer, "", room.today, room.today, market.name, 0, 2, legs)
    made = with_charges(room, made)
    return [made, Affirm(made.id, buyer, made.digest)]


def add_act(ways: Ways, after: Books, spots: Mapping[Spot, int], act: Operation) -> None:
    if not isinstance(act, netting.PostCover | netting.WithdrawCover | netting.LeaveMarket):
        return
    market = market_of(after, act.market)
    assert market is not None
    cover = market.cover_spot.reference
    if isinstance(act, netting.PostCover):
        ways.set_aside(act.asset, act.account, Bucket.PLEDGED, act.amount, cover)
    elif isinstance(act, netting.WithdrawCover):
        ways.leave(act.asset, act.account, Bucket.PLEDGED, act.amount, cover)
    else:
        ways.out.update({spot: units for spot, units in spots.items() if (spot[1], spot[3]) == (act.account, cover)})


def add_due_work(ways: Ways, before: Books, after: Books, spots: Mapping[Spot, int]) -> None:
    """Of the cycles and defaults on which a block has worked."""
    for key, market in before.rows(MarketRow):
        paid_in, now = market.pay_in_spot.reference, after.row(MarketRow, key)
        assert now is not None
        for number in range(market.cycle, now.cycle + 1):
            for at, net in after.rows(Net, Net.prefix(cycle_id(market, number))):
                asset, who, was = at[21:37], at[37:69], before.row(Net, at) or Net()
                if net != was:
                    ways.set_aside(asset, who, Bucket.PAID_IN, net.gives, paid_in)
                    ways.leave(asset, who, Bucket.PAID_IN, was.paid_in, paid_in)
                    ways.gains |= {(asset, who)} if net.net > 0 else set()
                for action, _ in before.rows(OpenAction, OpenAction.prefix(asset)):
                    row = before.row(ActionRow, ActionRow.key(action[17:49]))
                    assert row is not None
                    ways.leave(row.terms.money, who, Bucket.FREE, payment_for(row.terms, net.gives + net.takes))
                    ways.gains.add((row.terms.money, who))
        for at, debt in after.rows(Debt, Debt.prefix(market.id)):
            member, creditor, earlier = at[17:49], at[49:], before.row(Debt, at) or Debt()
            claim = max(0, debt.carried - earlier.carried) + open_claim(before, market, member, creditor)
            gain = debt.carried_gain - earlier.carried_gain + open_gain(before, market, member, creditor)
            for payer, payee, amount in ((member, creditor, claim), (creditor, member, gain)):
                if amount:
                    ways.leave(market.money, payer, Bucket.FREE, amount)
                    ways.gains.add((market.money, payee))
        cover = market.cover_spot.reference
        for (asset, who, bucket, reference), units in spots.items():
            if reference == cover and before.row(Member, Member.key(market.id, who)):
                creditors = [at[49:] for at, _ in after.rows(Debt, Debt.prefix(market.id, who))]
                if creditors or before.row(DefaultRow, DefaultRow.key(default_id(market, who))):
                    ways.leave(asset, who, bucket, units, reference)
                    ways.gains |= {(asset, creditor) for creditor in creditors}


def new_gross_sides(before: Books, after: Books) -> Iterator[bytes]:
    """Yield the sides that a block has both created and rightly settled gross. No earlier row or task names them.

    Such a side is a performing member's. It settles no earlier than its trade could, and moves no more than she agreed.
    """
    for trade, _, _ in after.state.changes(before.state, InstructionRow.table, None, 100_000):
        was, row = before.row(InstructionRow, trade), after.row(InstructionRow, trade)
        if not (was and was.is_open and was.is_principal and row and row.rule == NOVATED):
            continue
        market, legs = market_of(before, was.calendar), [leg for leg in legs_of(after, trade) if not leg.is_charge]
        netted = {key[29:61] for key, entry in after.rows(Entry, Entry.prefix(market.id)) if not entry.is_removed}
        for who in dict.fromkeys(leg.giver for leg in legs):
            identifier, member = side_id(trade, who), before.row(Member, Member.key(market.id, who))
            side = after.row(InstructionRow, identifier)
            if side is None or side.settlement is not Settlement.SETTLED or identifier in netted:
                continue
            if member is None or member.is_in_default or side.holds or side.final.time_ms < was.settle_from_ms:
                continue
            moved = Counter()
            for leg in legs_of(after, identifier):
                moved[leg.giver, leg.taker, leg.asset] += leg.amount
            if moved <= _agreed_side(legs, who, market.central_counterparty):
                yield identifier


def _agreed_side(legs: Iterable[LegRow], who: bytes, central: bytes) -> Counter[tuple[bytes, bytes, bytes]]:
    """Return an account's legs with the central counterparty opposite, by deliverer, receiver and asset."""
    amounts = Counter()
    for leg in legs:
        amounts[who, central, leg.asset] += leg.amount * (leg.giver == who)
        amounts[central, who, leg.asset] += leg.amount * (leg.taker == who)
    return amounts
