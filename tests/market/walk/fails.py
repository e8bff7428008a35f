"""Late trades in the walks: what is drawn, and the ways on which parts and penalties move units."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.published import PublishedValue, published_key
from p2pledger.market.features.settlement.fails.penalty_rows import Mandate, Penalty
from p2pledger.market.features.settlement.queue.rows import QueuedTrade
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.upgrades.retry_lists import Blocked, Waiting
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market import fails
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account
from tests.market.trading import calendar
from tests.market.walk.charges import with_charges

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Ways

MARKET = "LATE"
REAL_TIME = "QUEUE"


def draw(room: Room, kind: type[Operation]) -> list[Operation]:
    """A transaction that ends with an operation of this kind, and brings what it needs."""
    asset, seller, free = room.holding((BOND, SHARE))
    buyer = room.other(seller)
    consents = [fails.AllowPartial(side, True, b"", asset, room.pick((0, 0, 2))) for side in (seller, buyer)]

    def trade(quantity: int, market: str = "") -> tuple[bytes, list[Operation]]:
        legs = Leg(seller, buyer, asset, quantity), Leg(buyer, seller, CASH, 1_001)
        made = Instruct(seller, room.salt(), Origin.PARTY, buyer, "", room.today, room.today, market, 0, 2, legs)
        made = with_charges(room, made)
        return made.id, [made, Affirm(made.id, buyer, made.digest)]

    if kind is fails.SettlePart:
        identifier, drawn = trade(10)
        if room.one_in(4):
            identifier = room.one(lambda row: row.settlement is Settlement.FAILING) or identifier
        drawn += [*consents, fails.SettlePart(identifier, buyer, asset, room.pick((1, 3, 3, 7, 10)))]
    elif kind is fails.AllocateBlock:
        identifier, drawn = trade(10)
        shares = fails.Allocation(buyer, 3), fails.Allocation(room.other(seller), room.pick((7, 7, 7, 8)))
        drawn.append(fails.AllocateBlock(identifier, buyer, asset, shares, () if room.one_in(4) else (seller,)))
    elif kind is fails.SetPriority:
        market = calendar(REAL_TIME, weekend=(), opening=0, settlement=0, cut_off=1_440, real_time=True)
        identifier, drawn = trade(free + room.pick((0, 1, 5)), REAL_TIME)
        drawn = [market, *trade(free + 1, REAL_TIME)[1], *drawn, *_back_to_back(room, seller, buyer, asset)]
        drawn.append(fails.SetPriority(identifier, room.pick((seller, seller, buyer)), not room.one_in(5)))
    elif kind is fails.AllowPartial:
        drawn = [*trade(free + 5)[1], consents[0], fails.AllowPartial(buyer, not room.one_in(4), b"", asset)]
    elif kind is fails.SetFailRules and Gate.PENALTIES_BY_DATE.applies(room.stage.rules_version) and room.one_in(2):
        drawn = late_match(room)
    else:
        drawn = [*_market(room, asset), *trade(free + 1_000, MARKET)[1]]
        drawn.append(fails.AuthorisePenalties(seller, MARKET, CASH, room.pick((0, 10, 10_000, 10_000))))
    if room.one_in(10):
        at = max(at for at, each in enumerate(drawn) if type(each) is kind)
        drawn[at] = room.spoilt(drawn[at])
    return drawn


def late_match(room: Room, *, may_charge: bool = True) -> list[Operation]:
    """A trade that is matched two days late, and its price or a correction of it."""
    day, (asset, seller, free) = room.today - 2, room.holding((BOND, SHARE))
    buyer, series = room.other(seller), (account("sse"), asset_text(asset), day)
    legs = Leg(seller, buyer, asset, free + room.pick((0, 1_000))), Leg(buyer, seller, CASH, 1_001)
    made = Instruct(buyer, room.salt(), Origin.PARTY, seller, "", day, day, MARKET, 0, 2, legs)
    made = with_charges(room, made) if may_charge else made
    value, is_known = room.pick(("5", "50", "70")), room.books.row(PublishedValue, published_key(*series))
    price = CorrectValue(*series, value, "typing error") if is_known else PublishValue(*series, value)
    return [*_market(room, asset)[:2], price, made, Affirm(made.id, seller, made.digest)]


def _back_to_back(room: Room, seller: bytes, buyer: bytes, asset: bytes) -> list[Operation]:
    """A purchase and an onward sale, neither of which the broker between them can settle alone."""
    broker, drawn = room.other(seller), []
    units, price = (room.books.holding(each, broker).free + 1 for each in (asset, CASH))
    for giver, taker in ((seller, broker), (broker, buyer)) if broker != buyer else ():
        legs = Leg(giver, taker, asset, units), Leg(taker, giver, CASH, price)
        made = Instruct(giver, room.salt(), Origin.PARTY, taker, "", room.today, room.today, REAL_TIME, 0, 2, legs)
        made = with_charges(room, made)
        drawn += [made, Affirm(made.id, taker, made.digest)]
    return drawn


def _market(room: Room, asset: bytes) -> list[Operation]:
    """One that settles within a minute, so that a trade in it soon fails.

    Long pauses of the walk are outages, so penalties are charged only where the cut-off follows soon.
    """
    minute = (room.now_ms % DAY_MS // 60_000 + 1) % 1_440
    rules = fails.SetFailRules(
        account("operator"), MARKET, CASH, (account("sse"),), fails.EU_2017_389, (), read_rate("3%"),
        room.pick((0, 400)), retry_minutes=room.pick((0, 0, 60, 1)),
    )  # fmt: skip
    cut_off = room.pick((minute + 1, minute + 1, min(minute + 300, 1_440)))
    made: list[Operation] = [calendar(MARKET, weekend=(), opening=0, settlement=minute, cut_off=cut_off), rules]
    return [*made, PublishValue(account("sse"), asset_text(asset), room.today, "50")] if room.one_in(2) else made


def punctual_ms(room: Room) -> int | None:
    """The time of the next block in the last minutes before the market's cut-off, when a pause would be an outage."""
    row, now_ms = room.books.row(CalendarRow, calendar_key(MARKET)), room.stage.now_ms
    if row is None or not -20_000 <= row.cut_off_ms(room.today) - now_ms <= 180_000:
        return None
    return now_ms + 20_000


def new_parts(before: Books, after: Books) -> list[bytes]:
    """The parts that were cut off in a block. Each must be what its trade has lost."""
    found = []
    for key, pieces in after.rows(Pieces):
        trade, first = key[1:33], (before.row(Pieces, key) or Pieces()).parts + 1
        parts = [fails.part_id(trade, number) for number in range(first, pieces.parts + 1)]
        if parts and (legs := legs_of(before, trade)):
            now = [leg for each in (trade, *parts) for leg in legs_of(after, each)]
            assert sum(leg.amount for leg in now) == sum(leg.amount for leg in legs)
        found += parts
    return found


def retried(before: Books, after: Books) -> set[bytes]:
    """The trades that were queued, blocked or waiting for units, and those whose rest a cycle tried after a part."""
    cut = {key[1:33] for key, pieces in after.rows(Pieces) if pieces != before.row(Pieces, key)}
    found = {each for each in cut if (row := before.row(InstructionRow, each)) and row.due_kind == DueKind.CYCLE}
    found |= {key[1:33] for kind in (Blocked, QueuedTrade) for key, _ in before.rows(kind)}
    return found | {row.instruction for key, row in before.rows(Waiting) if after.row(Waiting, key) is None}


def penalties_paid(before: Books, after: Books, ways: Ways) -> None:
    """From debtor to creditor what the penalty counts as paid, and only under a mandate that stood before the block."""
    for key, penalty in after.rows(Penalty):
        earlier = before.row(Penalty, key)
        if paid := penalty.paid - (earlier.paid if earlier else 0):
            assert penalty.paid <= penalty.amount
            assert any(each.account == penalty.debtor and each.daily_limit >= paid for _, each in before.rows(Mandate))
            ways.leave(penalty.money, penalty.debtor, Bucket.FREE, paid)
            ways.gains.add((penalty.money, penalty.creditor))
