"""A long seeded walk over instructions, offers and calendars, with what must always hold looked at after every block.

Everybody does what comes to his mind, most of it nonsense; time passes in small and large steps. Always:

    each open instruction has its one item in the queue, and no other has one
    what lies in settling is what locked instructions will move, to the unit
    what lies in escrow is what offers have left
    counters of participants are the numbers of their rows; followers show what their principals are
    who waits in the matching table is open and unmatched

The walk must meet every operation and every refusal of this part of the market.
"""

import random
from collections import Counter
from collections.abc import Callable

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.settlement.legs.charges import legs_to_fund
from p2pledger.market.features.settlement.matching.near_matches import AffirmedSides
from p2pledger.market.features.settlement.queue.rows import QueueTurn
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Processing,
    Settlement,
    legs_of,
    participants_of,
)
from p2pledger.market.features.settlement.search.match_index import keys_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.settling.invariants import check_queue
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.holdings.pacing import pass_of
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CALENDAR_OPERATIONS, CloseDay, Lateness, ReopenDay
from p2pledger.primitives.market.instructions import (
    INSTRUCTION_OPERATIONS,
    AddLegs,
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    Instruct,
    KeepInstruction,
    Leg,
    LockInstruction,
    Origin,
    SetHold,
    Settle,
)
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.offers import OFFER_OPERATIONS, PlaceOffer, TakeOffer, WithdrawOffer
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, World, account, founded
from tests.market.trading import HOUR_MS, calendar, instruct, leg, offer

PEOPLE = ("alice", "bob", "carol")
NAMES = {account(name): name for name in (*PEOPLE, "sse", "operator", "dave")}
STEPS = 900


class Walker:
    """Draws operations and remembers what there is to name in them."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.world = founded(due_per_block=40)
        self.instructions: list[Instruct] = []
        self.offers: list[PlaceOffer] = []
        self.met: Counter[str] = Counter()
        self.operations: Counter[str] = Counter()
        for asset in (BOND, SHARE):
            self.world.do(SetVenue(account("csdc"), asset, account("sse"), True), "csdc")
        self.world.do(calendar("A"), "operator")
        self.world.do(calendar("B", utc_offset_minutes=600, late=Lateness.MOVE), "operator")

    @property
    def today(self) -> int:
        return self.world.now_ms // DAY_MS

    def leg(self) -> Leg:
        giver, taker = self.chance.sample(PEOPLE, 2)
        if self.chance.random() < 0.02:
            taker = giver
        asset = self.chance.choice((BOND, SHARE, CASH))
        return leg(giver, taker, asset, self.chance.choice((1, 7, 300)) * (50 if asset == CASH else 1))

    def instruct(self) -> Operation:
        chance = self.chance
        by, counterparty = chance.sample(PEOPLE, 2)
        origin = Origin.PARTY
        legs = [self.leg() for _ in range(chance.choice((1, 2, 2, 3)))]
        if chance.random() < 0.2:
            by, counterparty, origin = "sse", "", Origin.VENUE
        elif chance.random() < 0.3:
            counterparty = chance.choice(("", by))
        announced = len(legs) + chance.choice((0, 0, 0, 1, 2))
        return instruct(
            by,
            legs,
            counterparty,
            origin=origin,
            trade_day=self.today,
            settle_day=self.today + chance.choice((-1, 0, 0, 0, 1, 1, 2, 5)),
            calendar=chance.choice(("", "", "A", "B", "C")),
            leg_count=announced if chance.random() < 0.97 else max(1, len(legs) - 1),
            salted=self.instructions[-1].salt if self.instructions and chance.random() < 0.1 else None,
        )

    def answer(self) -> Operation:
        """The counterparty's own instruction, the same or nearly."""
        theirs = self.some()
        if not theirs.counterparty or theirs.counterparty not in NAMES:
            return self.instruct()
        legs = list(theirs.legs)
        if self.chance.random() < 0.3 and legs:
            legs[0] = self.leg()
        return instruct(
            NAMES[theirs.counterparty],
            legs,
            NAMES[theirs.by],
            trade_day=theirs.trade_day,
            settle_day=theirs.settle_day,
            calendar=theirs.calendar,
            leg_count=theirs.leg_count,
        )

    def some(self, *, ready: bool = False) -> Instruct:
        """One of the newest; mostly one that is open, and ready to be locked where that is wanted."""
        newest = self.instructions[-25:]
        if not newest:
            return instruct("alice", [], "bob", leg_count=1)
        rows = [(each, self.world.row(InstructionRow, each.id)) for each in newest]
        wanted = [
            each
            for each, row in rows
            if row is not None
            and row.is_open
            and (not ready or (row.matched is Matched.MATCHED and row.affirmed == row.participants))
        ]
        return self.chance.choice(wanted if wanted and self.chance.random() < 0.85 else newest)

    def somebody(self, of: Instruct, *, silent: bool = False) -> bytes:
        """Mostly a participant, and one who has not affirmed where that is wanted."""
        said = list(participants_of(self.world.books, of.id))
        wanted = [name for name, each in said if not (silent and each.affirmed)]
        if wanted and self.chance.random() < 0.85:
            return self.chance.choice(wanted)
        return account(self.chance.choice((*PEOPLE, "sse")))

    def add_legs(self) -> Operation:
        pending = [each for each in self.instructions[-5:] if each.leg_count > len(each.legs)]
        target = self.chance.choice(pending) if pending else self.some()
        row = self.world.row(InstructionRow, target.id)
        first = row.legs_there if row is not None and self.chance.random() < 0.9 else 0
        by = target.by if self.chance.random() < 0.9 else self.somebody(target)
        return AddLegs(target.id, by, first, (self.leg(),))

    def affirm(self) -> Operation:
        target = self.some()
        row = self.world.row(InstructionRow, target.id)
        digest = target.digest if row is None or self.chance.random() < 0.1 else row.legs_digest
        return Affirm(target.id, self.somebody(target, silent=True), digest)

    def correct(self) -> Operation:
        own, other = self.some(), self.some()
        terms = other.reference, other.trade_day, other.settle_day, other.calendar
        return CorrectInstruction(own.id, own.by, *terms, other.legs or (self.leg(),))

    def on_one(self, make: Callable[[bytes, bytes], Operation], *, ready: bool = False) -> Operation:
        target = self.some(ready=ready)
        return make(target.id, self.somebody(target))

    def place_offer(self) -> Operation:
        chance = self.chance
        gives, takes = chance.choice(((BOND, CASH), (CASH, SHARE), (SHARE, CASH), (BOND, BOND)))
        return offer(
            chance.choice(PEOPLE),
            gives=gives,
            takes=takes,
            gives_amount=chance.choice((1, 1, 20, 2_000)),
            takes_amount=chance.choice((0, 5, 5, 5, 400)),
            lots=chance.choice((1, 3)),
            expires_ms=self.world.now_ms + chance.choice((-1, 30, 60, 90)) * HOUR_MS,
            taker=chance.choice(("", "", "bob")),
        )

    def on_offer(self, make: Callable[[bytes, bytes], Operation]) -> Operation:
        if not self.offers:
            return self.place_offer()
        return make(self.chance.choice(self.offers[-3:]).id, account(self.chance.choice(PEOPLE)))

    def on_day(self) -> Operation:
        """A day is closed, or one that was closed is reopened."""
        name, by = self.chance.choice("AB"), account("operator")
        row = self.world.row(CalendarRow, calendar_key(name))
        closed = [one.day for one in row.closed_days if one.day >= self.today] if row is not None else []
        if closed and self.chance.random() < 0.3:
            return ReopenDay(by, name, self.chance.choice(closed))
        return CloseDay(by, name, self.today + self.chance.choice((0, 1, 2, 3)), "Typhoon")

    def draw(self) -> Operation:
        chance = self.chance
        return chance.choices(
            (
                self.instruct,
                self.answer,
                self.add_legs,
                self.affirm,
                lambda: self.on_one(lambda target, who: SetHold(target, who, chance.random() < 0.3)),
                lambda: self.on_one(Cancel),
                lambda: self.on_one(LockInstruction, ready=True),
                lambda: self.on_one(Settle, ready=True),
                self.place_offer,
                lambda: self.on_offer(lambda target, who: TakeOffer(target, who, chance.choice((1, 1, 2, 9)))),
                lambda: self.on_offer(WithdrawOffer),
                lambda: AuthoriseVenue(account(chance.choice(PEOPLE)), account("sse"), chance.random() < 0.8),
                lambda: calendar(
                    chance.choice("AB"),
                    holidays=(self.today + 1,),
                    cut_off=chance.choice((840, 960, 1_440)),
                    late=chance.choice(list(Lateness)),
                ),
                self.on_day,
                self.correct,
                lambda: self.on_one(KeepInstruction, ready=True),
            ),
            weights=(9, 7, 6, 14, 5, 5, 6, 10, 5, 5, 3, 2, 1, 3, 3, 3),
        )[0]()

    def step(self) -> None:
        operation, world, chance = self.draw(), self.world, self.chance
        signer = operation.by if hasattr(operation, "by") else getattr(operation, "account", None) or operation.party  # type: ignore[attr-defined]
        jump_ms = chance.choices((1_000, HOUR_MS, 5 * HOUR_MS, 3 * DAY_MS, 40 * DAY_MS), (60, 12, 8, 2, 0.5))[0]
        reason, _, rule = world.judged(operation, NAMES[signer], at_ms=world.now_ms + jump_ms)
        if reason == "ok":
            self.operations[type(operation).__name__] += 1
        if reason == "ok" or chance.random() < 0.02:
            if isinstance(operation, Instruct):
                self.instructions.append(operation)
            if isinstance(operation, PlaceOffer):
                self.offers.append(operation)
        self.met[reason] += 1
        assert reason == "ok" or reason != "unauthorised", rule


def look_through(world: World) -> None:
    """What must always hold."""
    books = world.books
    queue = {}
    for key, _ in world.version.scan(Table.DUE, limit=10_000):
        item = DueItem.of(key)
        if item.kind is DueKind.WATCH_CUT_OFF:
            continue
        if (under_way := pass_of(books, item.kind)) is not None:
            assert item.time_ms == under_way.due_ms
            continue
        assert item.reference not in queue, "one item for each object"
        queue[item.reference] = item
    settling: Counter[tuple[bytes, bytes, bytes]] = Counter()
    waiting = {key[32:] for key, _ in books.rows(Statement)}
    assert all(key in keys_of(key[32:], row) for key, row in books.rows(Statement))

    for identifier, row in books.rows(InstructionRow):
        said = [said for _, said in participants_of(books, identifier)]
        if row.is_principal:
            item = queue.pop(identifier, None)
            assert (item is not None) == row.is_open
            if item is not None:
                assert (item.time_ms, int(item.kind)) == (row.due_ms, row.due_kind)
                assert (item.kind is DueKind.INSTRUCTION_EXPIRY) == (row.matched is Matched.UNMATCHED)
            assert (row.participants, row.affirmed) == (len(said), sum(each.affirmed for each in said))
            assert (row.holds, row.cancels) == (sum(each.held for each in said), sum(each.cancels for each in said))
        else:
            head = world.row(InstructionRow, row.pair)
            assert head is not None
            assert (head.pair, head.matched) == (identifier, Matched.MATCHED)
            assert (row.processing, row.settlement, row.final) == (head.processing, head.settlement, head.final)
            assert identifier not in queue
        expects = row.counterparty and row.origin is Origin.PARTY and row.processing is Processing.ACCEPTED
        assert (identifier in waiting) == bool(expects and row.matched is Matched.UNMATCHED)
        assert len(legs_of(books, identifier)) == row.legs_there
        if row.is_principal and row.is_locked and row.is_open:
            for each in legs_to_fund(legs_of(books, identifier)).values():  # Proceeds can pay a charge.
                settling[each.asset, each.giver, identifier] += each.amount
        if row.settlement is Settlement.SETTLED:
            assert 0 < row.entry.height <= row.irrevocable.height <= row.final.height
            assert row.final.time_ms >= row.settle_from_ms

    escrowed = {}
    for identifier, made in books.rows(OfferRow):
        escrowed[made.gives, made.by, identifier] = made.gives_amount * made.lots
        assert queue.pop(identifier).kind is DueKind.OFFER_EXPIRY
    assert queue.keys() == {key[1:33] for kind in (AffirmedSides, QueueTurn) for key, _ in world.books.rows(kind)}
    assert not list(check_queue(world.version))
    found: dict[Bucket, dict[tuple[bytes, bytes, bytes], int]] = {Bucket.SETTLING: {}, Bucket.ESCROWED: {}}
    for key, held in books.rows(Encumbrance):
        found[held.bucket][key[:16], key[16:48], key[48:]] = held.amount
    assert found == {Bucket.SETTLING: dict(settling), Bucket.ESCROWED: escrowed}


MUST_MEET = {
    "identifier_used", "unknown_instruction", "unknown_calendar", "bad_value_date", "late", "too_early", "self_trade",
    "bad_legs", "not_a_participant", "not_matched", "on_hold", "irrevocable", "instruction_closed", "unknown_offer",
    "insufficient_free", "insufficient_encumbered", "zero_amount",
}  # fmt: skip
"""What a walk runs into; a bad calendar and a venue that is off it leaves to the other tests."""
WALKED = {kind.__name__ for kind in (*INSTRUCTION_OPERATIONS, *OFFER_OPERATIONS, *CALENDAR_OPERATIONS)}


@pytest.mark.slow
def test_a_walk_of_everybody_doing_what_comes_to_mind() -> None:
    met: Counter[str] = Counter()
    operations: Counter[str] = Counter()
    for seed in (1, 2, 3):
        walker = Walker(seed)
        for step in range(STEPS):
            walker.step()
            if step % 4 == 0:
                look_through(walker.world)
        met += walker.met
        operations += walker.operations
    print("\nrefusals:", dict(met.most_common()), "\noperations:", dict(operations.most_common()))
    assert set(met) >= MUST_MEET
    assert set(operations) == WALKED, "every operation has succeeded"
