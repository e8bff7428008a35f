"""Seeded days full of fails in each kind of market, under the checks of ``books/cut_offs.py`` and ``converses.py``.

The general walk seldom keeps a trade failing over a punctual cut-off. Here most trades fail, and most steps remove or
add an obstacle. ``python -m tests.market.walk.failing_days --seeds 1000`` runs many seeds.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from dataclasses import replace
from random import Random

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, participants_of
from p2pledger.market.history.report import changed_rows
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, Categorised, SetPriority
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority, release
from tests.market.features.netting.house import NET, PEOPLE, SSE, house, join
from tests.market.features.settlement.fails import RULES
from tests.market.market_world import BOND, CASH, ROLES, SHARE, account
from tests.market.trading import TODAY, at, calendar, instruct, lock
from tests.market.walk.books.cut_offs import CutOffs
from tests.market.walk.books.records import Block
from tests.market.walk.converses import Converses

MARKETS = {
    "gross": (NettingMode.GROSS, ""),
    "real time": (NettingMode.GROSS, ""),
    "cash netted": (NettingMode.CASH, ""),
    "both netted": (NettingMode.BOTH, ""),
    "central counterparty": (NettingMode.BOTH, "dealer"),
}
DAYS = 2
STEPS_A_DAY = 22
_NAMES = {account(name): name for name in ROLES}
_SIGNERS = {
    Issue: ("issuer", "icbc"),
    PublishValue: ("auditor",),
    SetPermission: ("operator",),
    Order: ("regulator", "court"),
}
_AUDITOR = account("auditor")


class Days:
    """One seed's market. With ``upgrades``, the newest rules and the checks apply from the second day on."""

    def __init__(
        self, seed: int, counts: Counter[str], rules_version: int = NEWEST_RULES, *, upgrades: bool = False
    ) -> None:
        self.random, self.counts, self.findings = Random(seed), counts, []
        self.kind = list(MARKETS)[seed % len(MARKETS)]
        self.salts = (self.random.randbytes(16) for _ in iter(int, 1))
        self.unaffirmed, self.orders = [], []
        self.converses = Converses(counts)
        check_open = None if upgrades else self.converses.check_open_trade
        self.checks = CutOffs(counts, NEWEST_RULES if upgrades else rules_version, check_open)
        self.upgrades = upgrades
        mode, central = MARKETS[self.kind]
        holdings = {name: {BOND: self.units(), CASH: 10 * self.units(), SHARE: 1_000} for name in PEOPLE}
        self.world = world = house(mode, central=central, **holdings)
        world.rules_version, world.checked, world.witnessed = rules_version, False, seed % 7 == 0
        setup = [calendar(NET, by="sse", real_time=self.kind == "real time"), *self.prices(TODAY + 1)]
        if seed % 4:
            categories = (Categorised(BOND, "other_debt"),)
            setup.append(replace(RULES, by=SSE, calendar=NET, publishers=(_AUDITOR,), securities=categories))
        self.converses.note_operations(setup)
        world.do([*setup, AuthoriseVenue(account("broker"), SSE, False)], "sse", "auditor", "broker")
        if mode is not NettingMode.GROSS:
            world.do([PublishValue(_AUDITOR, asset_text(each), TODAY, "0.1") for each in (BOND, SHARE)], "auditor")
            join(world, *PEOPLE[:4], cap=self.random.choice((0, 300)), cover={SHARE: 100})

    def units(self) -> int:
        return self.random.choice((0, 0, 10, 20, 50, 100))

    def prices(self, day: int) -> list[PublishValue]:
        """The bond's price differs each day, and is high enough for penalties of several digits."""
        values = {BOND: f"{day - TODAY}2345.67", SHARE: "0.1"}
        return [PublishValue(_AUDITOR, asset_text(asset), day, value) for asset, value in values.items()]

    def play(self) -> list[str]:
        """Run the days, and return the findings."""
        for day in range(TODAY + 1, TODAY + 1 + DAYS):
            times = [
                self.random.randrange(at(day, self.random.choice((7, 13))), at(day, 15, 58)) for _ in range(STEPS_A_DAY)
            ]
            for time_ms in sorted(times):
                self.run(time_ms)
                self.block(self.random.choice(self.STEPS)(self, day), time_ms)
            if self.random.randrange(2):  # The last block counts in full.
                self.run(time_ms := at(day, 16) - self.random.choice((-999, 0, 100)))
                self.block(self.random.choice((Days.fund, Days.hold, Days.raise_cap))(self, day), time_ms)
            self.run(at(day, 17))
            self.block(self.prices(day + 1), at(day, 17))
            if self.upgrades:
                self.world.rules_version = NEWEST_RULES
        self.counts[f"markets: {self.kind}"] += 1
        return self.findings + check_invariants(self.world.version)

    def run(self, until_ms: int) -> None:
        while (due_ms := next_due_ms(self.world.version)) is not None and due_ms < until_ms:
            self.block([], due_ms)

    def block(self, operations: list, time_ms: int) -> None:
        world, before = self.world, self.world.version
        signers = [*PEOPLE, "sse", "dealer", *sorted({name for x in operations for name in _SIGNERS.get(type(x), ())})]
        sent = [world.signed(operations, *signers)] if operations else []
        outcome = world.outcome(sent, at_ms=max(time_ms, world.now_ms + 1))
        if not sent or not outcome.receipt(0).succeeded:
            operations = []
        self.counts.update(f"done: {type(each).__name__}" for each in operations[-1:])
        rows = list(changed_rows(before, world.version, without=_UNREAD))
        block = Block(world.now_ms, world.rules_version, Books(before), world.books, operations, (), rows, False)
        self.findings += self.checks.block(
            block, BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
        )
        if not self.upgrades:  # The converses know only today's manual, and business of the first day predates it.
            self.findings += self.converses.check_penalties(block)
        self.converses.note_operations(operations)

    def person(self) -> bytes:
        return account(self.random.choice(PEOPLE))

    def open_trade(self) -> tuple[bytes, InstructionRow] | None:
        found = [(key, row) for key, row in self.world.books.rows(InstructionRow) if row.is_open and row.is_principal]
        return self.random.choice(found) if found else None

    # Steps

    def trade(self, day: int) -> list:
        random = self.random
        seller, buyer = map(account, random.sample(PEOPLE, 2))
        units = random.choice((10, 20, 50, 100))
        legs = [Leg(seller, buyer, BOND, units), Leg(buyer, seller, CASH, 10 * units)][: random.choice((1, 2, 2, 2))]
        random.shuffle(legs)
        terms = {"calendar": NET, "settle_day": day + (not random.randrange(5)), "salted": next(self.salts)}
        if random.randrange(2):
            made = instruct(_NAMES[seller], legs, _NAMES[buyer], trade_day=day, **terms)
            return [made, Affirm(made.id, buyer, made.digest)]
        legs += [Leg(buyer, SSE, CASH, 3)] * (len(legs) == 2 and not random.randrange(3))
        made = instruct("sse", legs, origin=Origin.VENUE, trade_day=day, **terms)
        self.unaffirmed += [made] * (account("broker") in (seller, buyer))
        return [made]

    def affirm(self, day: int) -> list:
        made = self.unaffirmed.pop(0) if self.unaffirmed else None
        return [Affirm(made.id, account("broker"), made.digest)] if made else self.trade(day)

    def fund(self, day: int) -> list:
        asset, units = self.random.choice(((BOND, 1), (CASH, 10)))
        return [Issue(asset, self.person(), units * self.random.choice((10, 50, 100)))]

    def drain(self, day: int) -> list:
        who, asset = self.person(), self.random.choice((BOND, CASH))
        return [Transfer(who, account("court"), asset, self.world.books.holding(asset, who).free or 1)]

    def hold(self, day: int) -> list:
        books = self.world.books
        rows = [(key, row) for key, row in books.rows(InstructionRow) if row.is_open and row.holds]
        if found := (self.random.choice(rows) if rows and self.random.randrange(3) else self.open_trade()):
            said = list(participants_of(books, found[0]))
            who, before = self.random.choice([each for each in said if each[1].held] or said)
            return [SetHold(found[0], who, not before.held)]
        return []

    def allocate(self, day: int) -> list:
        """A block's buyer or seller allocates it to another party, and may hold it."""
        made, *rest = self.trade(day)
        delivery = next(leg for leg in made.legs if leg.asset == BOND)
        own, other = self.random.sample((delivery.giver, delivery.taker), 2)
        heir = self.random.choice([each for each in map(account, PEOPLE) if each not in (own, other)])
        holds = [SetHold(made.id, own, True)] * self.random.randrange(2)
        self.unaffirmed = [each for each in self.unaffirmed if each is not made]
        return [made, *rest, *holds, AllocateBlock(made.id, own, BOND, (Allocation(heir, delivery.amount),), (other,))]

    def allow_parts(self, day: int) -> list:
        return [AllowPartial(account(each), True) for each in self.random.sample(PEOPLE, 3)]

    def prioritise_or_lock(self, day: int) -> list:
        if (found := self.open_trade()) is None:
            return []
        giver = self.random.choice(legs_of(self.world.books, found[0])).giver
        return [self.random.choice((SetPriority(found[0], giver, True), lock(found[0], _NAMES[giver])))]

    def raise_cap(self, day: int) -> list:
        if MARKETS[self.kind][0] is NettingMode.GROSS:
            return self.fund(day)
        who = self.person()
        return [PostCover(who, NET, SHARE, 200), JoinMarket(who, NET, CASH, self.random.choice((1_000, 1_500)))]

    def freeze(self, day: int) -> list:
        if self.orders and self.random.randrange(2):
            return [replace(release(self.orders.pop()), salt=next(self.salts))]
        terms = self.random.choice(
            ({"power": Power.PARTIAL_FREEZE, "quantity": 15}, {"power": Power.FREEZE, "catches_later": True})
        )
        self.orders.append(replace(by_authority(account=self.person(), asset=BOND, **terms), salt=next(self.salts)))
        return self.orders[-1:]

    def deny(self, day: int) -> list:
        """A party may not instruct or affirm for a while. The ban ends by time alone."""
        until_ms = self.random.randrange(self.world.now_ms, max(at(day, 15, 58), self.world.now_ms) + 1)
        scope = Effect.DENY, RoleNumber(0), self.person(), (Instruct.code, Affirm.code), "", b""
        return [SetPermission(account("operator"), "ban", *scope, 0, 0, until_ms)]

    STEPS = (
        *(trade, trade, trade, trade, trade, affirm, fund, fund, fund, drain, hold, hold, hold),
        *(allocate, allow_parts, prioritise_or_lock, raise_cap, freeze, deny),
    )


_UNREAD = tuple(table for table in Table if table not in (Table.INSTRUCTIONS, Table.FAILS))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.market.walk.failing_days", description=__doc__)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--rules", type=int, default=NEWEST_RULES)
    parser.add_argument("--upgrade", action="store_true", help="go on under the newest rules after the first day")
    options = parser.parse_args()
    counts, failed = Counter(), 0
    for seed in range(options.first, options.first + options.seeds):
        if findings := Days(seed, counts, options.rules, upgrades=options.upgrade).play():
            failed += 1
            print(f"seed {seed}: {findings}", flush=True)
    print(*(f"{name}: {count:,}" for name, count in sorted(counts.items())), f"{failed} seeds failed", sep="\n")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
