"""A market that nets, for tests: the venue sse owns the calendar NET, and cycles close at 10:00 and 14:00."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import copy
from functools import cache
from typing import Any

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.features.netting.cycles import Brings, CycleRow, Gives, Phase, Short
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview.views import view
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover, SetNetting
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.netting import CycleLegs, CycleLine, CycleNets, Losses
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.text.rates import BILLION, NO_RATE
from tests.market.market_world import BOND, CASH, SHARE, World, account, founded
from tests.market.small_market import key
from tests.market.trading import TODAY, at, calendar, dvp, instruct, state

NET, SSE = "NET", account("sse")
PEOPLE = ("alice", "bob", "carol", "dave", "broker")
CLOSE_MS = at(TODAY, 10)


def terms(mode: NettingMode = NettingMode.BOTH, central: str = "") -> SetNetting:
    """Shares count as cover with a haircut of 20 %, at the auditor's price of the day."""
    times, eligible = (() if mode is NettingMode.GROSS else (600,)), (Eligible(SHARE, NO_RATE + BILLION // 5),)
    return SetNetting(
        SSE, NET, mode, times, CASH, account(central) if central else b"", eligible, (account("auditor"),)
    )


@cache
def _founded(due_per_block: int) -> World:
    world = founded(due_per_block=due_per_block)
    held = [(name, asset, world.free(name, asset)) for name in PEOPLE for asset in (BOND, SHARE, CASH)]
    world.do(
        [
            calendar(NET, by="sse"),
            *[SetVenue(account("csdc"), asset, SSE, True) for asset in (BOND, SHARE)],
            *[AuthoriseVenue(account(name), SSE, True) for name in PEOPLE],
            *[Transfer(account(name), account("court"), asset, free) for name, asset, free in held if free],
        ],
        "sse", "csdc", *PEOPLE, at_ms=at(TODAY, 9),
    )  # fmt: skip
    return world


def house(
    mode: NettingMode = NettingMode.BOTH, *, central: str = "", due_per_block: int = 1_024, **holds: Mapping[bytes, int]
) -> World:
    """At 9:00. People hold only what is named."""
    world = copy(_founded(due_per_block))
    issues = [Issue(asset, account(name), units) for name in holds for asset, units in holds[name].items() if units]
    world.do([terms(mode, central), *issues], "sse", "dealer", "issuer", "icbc")
    return world


def join(world: World, *names: str, cap: int = 0, cover: Mapping[bytes, int] | None = None) -> None:
    for name in names:
        posts = [PostCover(account(name), NET, asset, units) for asset, units in (cover or {}).items()]
        world.do([*posts, JoinMarket(account(name), NET, CASH, cap)], name, "sse", "dealer")


def publish(world: World, asset: bytes, price: str, day: int = TODAY) -> None:
    world.do(PublishValue(account("auditor"), asset_text(asset), day, price), "auditor")


def traded(legs: Sequence[Leg], **more: Any) -> Instruct:
    return instruct("sse", legs, origin=Origin.VENUE, calendar=NET, **more)


def trade(world: World, seller: str, buyer: str, units: int = 10, price: int = 1_000, **more: Any) -> bytes:
    entered = traded(dvp(seller, buyer, units, price), **more)
    world.do(entered, "sse")
    return entered.id


def run(world: World, time_ms: int = CLOSE_MS) -> list[int]:
    """Blocks from this time on until nothing is due; what each has cost."""
    costs = [world.wait_until(max(time_ms, world.now_ms + 1)).due.cost]
    while (due_ms := next_due_ms(world.version)) is not None and due_ms <= world.now_ms:
        costs.append(world.wait_until(world.now_ms + 1).due.cost)
    return costs


def run_until(world: World, phase: Phase) -> None:
    while next(world.books.rows(CycleRow))[1].phase < phase:
        world.wait_until(max(CLOSE_MS, world.now_ms + 1))


def read[T](world: World, kind: type[T], name: str, *arguments: Any, who: str = "sse") -> T:
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    return unpack(kind, view(world.version, block, key(who).public_key, name, arguments))


def is_settled(world: World, identifier: bytes) -> bool:
    return state(world, identifier).settlement is Settlement.SETTLED


def totals(world: World) -> Counter[bytes]:
    return Counter({position: row.total for position, row in world.books.rows(Holding)})


def audited(
    world: World, number: int = 1, before: Counter[bytes] | None = None, *, may_retry: bool = False
) -> CycleLine:
    """Checks what must hold of every closed cycle of both; with ``before``, that exactly the nets have moved.

    With ``may_retry``, a removed trade that was funded during the close may have settled gross in the last block.
    """
    nets = read(world, CycleNets, "cycle_nets", NET, number, b"", b"")
    pages = [read(world, CycleLegs, "cycle_legs", NET, number, 0, b"")]
    while pages[-1].next:
        pages.append(read(world, CycleLegs, "cycle_legs", NET, number, 0, pages[-1].next))
    legs, cycle = [leg for page in pages for leg in page.lines], nets.cycle
    outcomes = {leg.instruction: leg.outcome for leg in legs}
    counts = Counter(outcomes.values())
    assert cycle.phase == "closed"
    assert (cycle.entered, cycle.settled, cycle.gridlocked) == (len(outcomes), counts["settled"], counts["gridlocked"])
    assert cycle.settled + cycle.removed == cycle.entered
    removed = (each for each, outcome in outcomes.items() if outcome != "settled")
    retried = {each for each in removed if may_retry and state(world, each).irrevocable.height == world.height}
    for identifier, outcome in outcomes.items():
        assert state(world, identifier).settlement is (
            Settlement.SETTLED if outcome == "settled" or identifier in retried else Settlement.FAILING
        )
    moved: Counter[bytes] = Counter()
    for leg in legs:
        if leg.outcome == "settled":
            moved.update({leg.asset + leg.taker: leg.amount, leg.asset + leg.giver: -leg.amount})
    assert Counter({line.asset + line.account: line.net for line in nets.lines}) == moved
    for asset in (BOND, SHARE, CASH):
        assert sum(line.net for line in nets.lines if line.asset == asset) == 0
    if before is not None:
        moved.update(before)
        for leg in (leg for leg in legs if leg.instruction in retried):
            moved.update({leg.asset + leg.taker: leg.amount, leg.asset + leg.giver: -leg.amount})
        assert totals(world) == moved
    assert not [row for kind in (Short, Gives, Brings) for row in world.books.rows(kind)]
    assert not [row for at, row in world.books.rows(Encumbrance) if row.bucket is Bucket.PAID_IN and b"NET\0" in at]
    return cycle


def closed(world: World, number: int = 1, time_ms: int = CLOSE_MS) -> CycleLine:
    before = totals(world)
    run(world, time_ms)
    return audited(world, number, before)


def losses(world: World, name: str) -> dict[bytes, tuple[int, int, int]]:
    lines = read(world, Losses, "losses", NET, account(name)).lines
    return {line.creditor: (line.claim, line.recovered, line.loss) for line in lines}


def capped(cash: int = 0) -> World:
    """Bob's cap of 9,000 rests on 1,000 of cash and 100 shares at 100 less 20 %."""
    world = house(NettingMode.CASH, alice={BOND: 100}, carol={BOND: 100}, bob={SHARE: 100, CASH: 1_000 + cash})
    publish(world, SHARE, "1")
    join(world, "alice", "carol")
    join(world, "bob", cap=9_000, cover={SHARE: 100, CASH: 1_000})
    return world


def short_of_cover() -> World:
    """Bob owes Alice 7,000, and his cover pays 3,000 of it."""
    world = capped()
    world.wait_until(at(TODAY, 15))
    trade(world, "alice", "bob", 70, 7_000)
    publish(world, SHARE, "0.2", TODAY + 1)
    run(world, at(TODAY + 1, 10))
    return world


def cleared(price: str = "1") -> World:
    """Bob has a cap of 300 and no free cash."""
    world = house(central="dealer", alice={BOND: 100}, bob={CASH: 300}, dealer={CASH: 50_000})
    join(world, "alice")
    join(world, "bob", cap=300, cover={CASH: 300})
    if price:
        publish(world, BOND, price)
    return world
