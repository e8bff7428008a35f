"""A node's store and index, filled with the same business day after day. No cluster runs and no clock is read.

Each day has a two-sided trade, a venue's trade, a trade by transfers, a fail that settles late and one that is
cancelled. It also has three trades whose second piece is held for ``HELD_DAYS``: one that settles in parts, one that is
allocated, and one that a central counterparty splits.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from p2pledger import core
from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig, write_node_directory
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.store import Store
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.blocks import Block, sign_batch
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, FinalRecord
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Instruct, Origin, SetHold, Settle
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, PostCover, side_id
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import IssueClaim, TrustIssuer
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.schema.schemas import Operation
from tests.market.closing import KEEPERS
from tests.market.features.netting.house import NET, terms
from tests.market.market_world import BOND, CASH, ROLES, SHARE, World, account, genesis
from tests.market.small_market import header, key
from tests.market.trading import TODAY, at, calendar, dvp, instruct, leg

HELD_DAYS = 4
NODE_KEY = key("csdc")
SSE, ALICE, BOB, CAROL, DAVE = map(account, ("sse", "alice", "bob", "carol", "dave"))


class TradingDays:
    """``ends``: the last height of each day that was played."""

    def __init__(self, directory: Path, world: World, store: Store, follower: Follower) -> None:
        self.directory, self.world, self._store, self._follower = directory, world, store, follower
        self._last = world.genesis.block
        self.ends: list[int] = []

    def block(self, time_ms: int, *transactions: tuple[Sequence[Operation], str]) -> None:
        """Each transaction is its operations and the names of its signers. All must succeed."""
        world, network_id = self.world, self.world.spec.network_id
        signed = [world.signed(operations, *signers.split()) for operations, signers in transactions]
        batches = []
        if signed:
            data = sign_batch(core.encode_batch(network_id, NODE_KEY.public_key, 0, world.height, signed), NODE_KEY)
            batches.append(BatchRecord(core.batch_digest(data), NODE_KEY.public_key, 0, data))
        digests = tuple(batch.digest for batch in batches)
        links = {"parent": self._last.id, "parent_state_root": world.version.root()}
        links["batches_root"] = core.merkle_root(digests)
        made = header(world.height + 1, time_ms, network_id=network_id, protocol_version=NEWEST_RULES, **links)
        outcome = world.outcome(signed, at_ms=time_ms)
        assert all(receipt.succeeded for receipt in outcome.receipts()), (
            [each.sentence for each in outcome.receipts()],
            outcome.rules,
        )
        self._last = block = Block(made, digests)
        stored = BlockRecord(block.id, block.height, made.view, made.parent, block.encode())
        self._store.commit([*batches, stored, FinalRecord(block.height, block.id)])

    def index(self) -> None:
        while self._follower.behind:
            self._follower.advance()

    def found(self) -> None:
        people, issuer = ("alice", "bob", "carol", "dave"), account("issuer")
        operations: list[Operation] = [
            *(Define(asset, int(AssetKind.SECURITY), 0, issuer, "a security") for asset in (BOND, SHARE)),
            Define(CASH, int(AssetKind.MONEY), 2, account("icbc"), "Yuan"),
            *(Issue(CASH, account(name), 10**9) for name in ("alice", "bob", "dealer")),
            Issue(BOND, ALICE, 10**6),
            *(calendar(name, by="sse", weekend=()) for name in ("DAY", NET)),
            *(SetVenue(account("csdc"), asset, SSE, True) for asset in (BOND, SHARE)),
            *(AuthoriseVenue(account(name), SSE, True) for name in people),
            *(AllowPartial(each, True) for each in (ALICE, BOB)),
            terms(central="dealer"),
            PostCover(BOB, NET, CASH, 10**6),
            JoinMarket(ALICE, NET, CASH, 0),
            JoinMarket(BOB, NET, CASH, 10**6),
        ]
        signers = " ".join(("csdc", "issuer", "icbc", "sse", "dealer", *people))
        self.block(at(TODAY, 1), *(([each], signers) for each in operations))

    def close_network(self) -> None:
        """From here on each member may read only what concerns it."""
        for name, keeper in ((name, account(name)) for name in KEEPERS):
            trust, claim = (
                TrustIssuer(account("csdc"), READERS, keeper, True),
                IssueClaim(keeper, keeper, READERS, ENTITLED),
            )
            self.block(self.world.now_ms + 1, ([trust], "csdc"), ([claim], name))
        self.index()

    def play(self, days: int = 1) -> None:
        for _ in range(days):
            self._play(len(self.ends))
            self.ends.append(self.world.height)
        self.index()

    def _play(self, number: int) -> None:
        day = TODAY + number
        sides = [
            made(number, "PAIR", dvp(), by, other, settle_day=day + 1)
            for by, other in (("alice", "bob"), ("bob", "alice"))
        ]
        late = made(number, "LATE", dvp("carol", "bob"))
        gone = made(number, "GONE", [leg("dave", "bob", SHARE, 1), leg("bob", "dave", CASH, 70)])
        parts, block, split = _slow_trades(number)
        order = Order(
            account("regulator"),
            account("court"),
            number.to_bytes(16, "big"),
            Power.FREEZE,
            account("broker"),
            catches_later=True,
            expires_ms=at(day, 12),
        )
        self.block(
            at(day, 9),
            ([PublishValue(account("auditor"), asset_text(BOND), day, "1")], "auditor"),
            ([sides[0]], "alice"),
            ([sides[1]], "bob"),
            ([made(number, "PLAIN/1", dvp()), late, gone, parts, block, split], "sse"),
            ([Transfer(ALICE, BOB, BOND, 3), Transfer(BOB, ALICE, CASH, 333)], "alice bob"),
            ([order], "regulator court"),
        )
        self.block(
            at(day, 9, 30),
            ([SettlePart(parts.id, ALICE, BOND, 4), SetHold(parts.id, BOB, True)], "alice bob"),
            ([AllocateBlock(block.id, BOB, BOND, (Allocation(BOB, 7), Allocation(BOB, 3)))], "bob"),
            ([SetHold(part_id(block.id, 2), BOB, True), SetHold(split.id, BOB, True)], "bob"),
        )
        if number:
            gone = made(number - 1, "GONE", [leg("dave", "bob", SHARE, 1), leg("bob", "dave", CASH, 70)])
            cancels = [Cancel(gone.id, each) for each in (DAVE, BOB)]
            covered = [Issue(BOND, CAROL, 10), Settle(made(number - 1, "LATE", dvp("carol", "bob")).id, CAROL)]
            self.block(at(day, 9, 40), (covered, "issuer carol"), (cancels, "dave bob"))
        if number >= HELD_DAYS:
            parts, block, split = _slow_trades(number - HELD_DAYS)
            held = parts.id, part_id(block.id, 2), side_id(split.id, BOB)
            self.block(at(day, 9, 50), ([SetHold(each, BOB, False) for each in held], "bob"))
        for hour in (10, 14, 16, 23):
            for second in range(2):
                self.block(at(day, hour, 0, second))


def made(number: int, name: str, legs: Any, by: str = "sse", other: str = "", **changes: Any) -> Instruct:
    """The instruction of a day, with the same identifier in every network."""
    day, origin = TODAY + number, Origin.VENUE if by == "sse" else Origin.PARTY
    usual = {"trade_day": day, "settle_day": day, "calendar": "DAY", "origin": origin}
    reference = f"{number}-{name}"
    return instruct(by, legs, other, reference=reference, salted=reference.encode().ljust(16), **{**usual, **changes})


def _slow_trades(number: int) -> tuple[Instruct, Instruct, Instruct]:
    return made(number, "PARTS", dvp()), made(number, "BLOCK", dvp()), made(number, "SPLIT", dvp(), calendar=NET)


@contextmanager
def trading_days(directory: Path, **parameters: int) -> Iterator[TradingDays]:
    beginning = replace(genesis(max_signatures=len(ROLES), **parameters), rules=NEWEST_RULES)
    config, network_id, public = ServerConfig(directory, "csdc", index=True), beginning.network_id, NODE_KEY.public_key
    write_node_directory(config, beginning, NODE_KEY, never_voted=True)
    with (
        Store.open(directory, network_id=network_id, node_key=public, name="test", fresh=True) as store,
        closing(FinalBlockReader(directory, network_id, public)) as finals,
        closing(Index(directory / INDEX_FOLDER, network_id)) as index,
    ):
        world = World(beginning, checked=False, witnessed=False)
        days = TradingDays(directory, world, store, Follower(config, beginning, finals, index))
        days.found()
        yield days


def wait(days: TradingDays, end_ms: int) -> None:
    """Make the blocks of an idle network, and one more, whose header has the last root."""
    while (due_ms := next_work_ms(days.world.version)) <= end_ms:
        days.block(max(due_ms, days.world.now_ms + 1))
    days.block(max(end_ms, days.world.now_ms + 1))
    days.index()
