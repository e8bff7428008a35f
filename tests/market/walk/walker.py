"""One walker on one stage: draws, sends, and notes what came of it. Both walks are made of these."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache

from p2pledger.engine.ledger import books
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import DAY_MS
from tests.market.walk import retention
from tests.market.walk.books.auditor import Auditor
from tests.market.walk.books.retirements import Retirements
from tests.market.walk.episodes import Episode, draw_episode
from tests.market.walk.room import KINDS, MINUTE_MS, Dice, Room, SeededDice
from tests.market.walk.sessions import Blocks, draw_session
from tests.market.walk.stage import Stage, founded
from tests.market.walk.tally import Tally

LEG_STEPS = 500
"""Transactions of the seeded walk on one stage, before the next one begins."""
LEGS = (("simplex", 0), ("pos", 0), ("pos", 4), ("simplex", 0), ("pos", 0))
"""The stages in turn: the engine, and the rules version before an upgrade in mid-leg (0: no upgrade)."""
RETENTION = {1: "genesis", 2: "vote", 6: "vote", 9: "genesis"}
"""How retention is switched on, by the last digit of a leg's number. The other legs keep their records."""
_PAUSES_DAYS = (1, 35, 35, 70, 30, 7, 105)
"""After the last business: past grace periods and expiries, a survey, the retention period and the duplicate window."""
_MAX_CATCH_UP = 200
"""Blocks after one such pause."""
_MAX_FILL = 12
"""Transactions in a block."""
_EPISODE_STEPS = 220
"""An episode begins only if so many steps are left, so that most reach their end."""
_SESSION_STEPS = 70
_PACE_MS = 59 * MINUTE_MS
"""A task that is over an hour late proves an outage."""

Signed = tuple[bytes, tuple[Operation, ...]]


@dataclass
class Walker:
    """``steps`` counts transactions."""

    stage: Stage
    room: Room
    tally: Tally = field(default_factory=Tally)

    @classmethod
    def on(
        cls, engine: str, dice: Dice, tally: Tally, earlier_rules: int = 0, *, is_fast: bool = False, retains: str = ""
    ) -> Walker:
        """``retains``: whether retention is switched on by the "genesis" or by a "vote"."""
        given = (earlier_rules, 1) if retains == "genesis" else (earlier_rules,) if earlier_rules else ()
        stage = founded(engine, *given).again()
        stage.retirements = Retirements(tally.others, stage.version) if retains else None
        stage.is_fast, stage.auditor = is_fast, Auditor(stage.version) if stage.rules_version >= 4 else None
        return cls(stage, Room(stage, dice), tally)

    def draw(self, kinds: Sequence[type[Operation]] = KINDS) -> list[Operation]:
        while True:
            drawn = self.room.drawn(self.room.pick(kinds))
            if not self.stage.earlier_rules or all(
                each.min_rules_version() <= self.stage.rules_version for each in drawn
            ):
                return drawn

    def send(self, transactions: Sequence[Signed], time_ms: int) -> None:
        outcome = self.stage.block(transactions, time_ms)
        self.tally.others[f"transactions under rules version {self.stage.rules_version}"] += len(transactions)
        for index, (_, operations) in enumerate(transactions):
            self.tally.note(outcome.receipt(index), operations)

    def operate(self, kinds: Sequence[type[Operation]] = KINDS) -> None:
        """One transaction in a block of its own."""
        self.send([self.room.transaction(self.draw(kinds))], self.room.moment_of_next_block())

    def operate_together(self) -> None:
        """A transaction of several operations."""
        operations = [operation for _ in range(2) for operation in self.draw()]
        self.send([self.room.transaction(operations)], self.room.moment_of_next_block())

    def fill(self, kinds: Sequence[type[Operation]] = KINDS) -> None:
        """A block of several transactions."""
        self.send(self._several(2 + self.room.dice.below(_MAX_FILL - 1), kinds), self.room.moment_of_next_block())

    def _several(self, count: int, kinds: Sequence[type[Operation]] = KINDS) -> list[Signed]:
        return [self.room.transaction(self.draw(kinds)) for _ in range(count)]

    def be_careless(self) -> None:
        """A transaction that breaks a rule of all transactions."""
        self.send([self.room.careless(self.draw())], self.room.moment_of_next_block())

    def wait(self) -> None:
        """An empty block."""
        self.send([], self.room.moment_of_next_block())

    def play(self, episode: Episode, kinds: Sequence[type[Operation]] = KINDS) -> Iterator[None]:
        """Play an episode, and yield after each block. Its spare blocks get transactions of these kinds, if any."""
        stage, room = self.stage, self.room

        def send(operations: Sequence[Operation], time_ms: int) -> None:
            spare = room.pick((1, 2, 6)) if kinds and not operations else 0
            self.send([room.transaction(operations)] if operations else self._several(spare, kinds), time_ms)

        self.tally.others["episodes"] += 1
        for time_ms, cue in episode.cues:
            while stage.now_ms + _PACE_MS < time_ms:
                yield send((), stage.now_ms + _PACE_MS)
            time_ms = max(time_ms, room.now_ms)
            yield send((), time_ms + cue) if isinstance(cue, int) else send(cue(), time_ms)

    def trade(self, session: Blocks) -> Iterator[None]:
        """Play a trading session, and yield after each block."""
        self.tally.others["trading sessions"] += 1
        for transactions, time_ms in session:
            yield self.send([self.room.transaction(each) for each in transactions], time_ms)

    def upgrade(self) -> None:
        """Go on under the newest rules, with all open business. A block's header names its rules."""
        if self.stage.earlier_rules:
            self.tally.others[f"upgrades from rules version {self.stage.earlier_rules}"] += 1
        self.stage.earlier_rules = 0

    def try_retention(self) -> None:
        """Vote on retention, or sign a retired operation again; and ask the views."""
        drawn = retention.draw(self.room)
        self.tally.others["retired operations that were signed again"] += len(drawn) == 1
        self.send([self.room.transaction(drawn)] if drawn else [], self.room.moment_of_next_block())
        if self.room.one_in(4):
            retention.ask_views(self.stage)

    def pause(self, days: int) -> None:
        """Make no block for so long, and then blocks until the tasks and the sweep have caught up."""
        self.send([], self.stage.now_ms + days * DAY_MS)
        self._catch_up()

    def _catch_up(self) -> None:
        stage = self.stage
        for _ in range(_MAX_CATCH_UP):
            if (due_ms := next_work_ms(stage.version)) is None or due_ms > stage.now_ms + 1:
                break
            self.send([], stage.now_ms + 1)

    def end_grace_periods(self) -> None:
        """Run until all have ended. A pause is an outage, which would renew one and so keep its register closed."""
        stage = self.stage
        end_ms = max((row.grace_end_ms for _, row in stage.books.rows(Closure)), default=0)
        while stage.now_ms < end_ms:
            self.send([], max(stage.now_ms + 1, min(end_ms, next_work_ms(stage.version) or end_ms)))
        is_full = end_ms and (next_due_ms(stage.version) or end_ms) < end_ms
        self.tally.others["grace periods that ended in a full block"] += bool(is_full)
        self._catch_up()  # Other tasks of that moment may have used up the last block's budget.

    def wind_up(self) -> None:
        """End the business, let all periods pass, and check that no finished row is left."""
        stage, room = self.stage, self.room
        for number, days in enumerate(_PAUSES_DAYS):
            if number < 3 and (endings := list(retention.endings(room))):
                self.send([room.transaction(each) for each in endings], room.now_ms)
            self.pause(days)
            if number % 2:
                retention.ask_views(stage)
        for days in _PAUSES_DAYS if retention.leaks(stage) else ():  # Business may have ended in the last pause.
            self.end_grace_periods()
            self.pause(days)
        assert not (leaks := retention.leaks(stage)), f"finished rows stay in the state: {dict(leaks)}"
        self.tally.others["legs that left no finished row"] += 1
        self.tally.others["legs that left no open business either"] += not retention.open_business(stage.books)[0]

    def finish(self) -> None:
        """Adds everything up, and notes what the stage has counted."""
        stage, tally = self.stage, self.tally
        stage.add_up()
        tally.blocks += stage.blocks
        tally.others["buckets that something left or came into, each on a way that there is"] += stage.moved
        tally.worked.update(item.name.lower() for item in stage.worked.elements())
        tally.others.update({f"movements with the cause {cause}": count for cause, count in stage.causes.items()})
        tally.others["locked instructions that settled as foretold"] += stage.kept
        tally.others.update(stage.auditor.counts if stage.auditor else {})

    def steps(self, last: int) -> Iterator[None]:
        """Make random blocks and episodes for ever, and yield after each block. ``last`` is the caller's last step."""
        room = self.room
        while True:
            if self.stage.auditor and last - self.tally.steps > _EPISODE_STEPS and room.one_in(40):
                yield from self.play(draw_episode(room))
            if self.stage.rules_version >= 5 and last - self.tally.steps > _SESSION_STEPS and room.one_in(70):
                yield from self.trade(draw_session(room))
            if self.stage.retirements and self.stage.rules_version >= 5 and room.one_in(10):
                yield self.try_retention()
            match room.dice.below(20):
                case 0 | 1:
                    yield self.be_careless()
                case 2 | 3:
                    yield self.operate_together()
                case 4:
                    yield self.wait()
                case number if number < 13 and last - self.tally.steps >= _MAX_FILL:
                    yield self.fill()
                case _:
                    yield self.operate()


def walk_leg(seed: int, leg: int, steps: int, tally: Tally, *, is_fast: bool = False) -> None:
    """Walk on a fresh stage, with a generator of the leg's own, so that it can be repeated alone."""
    engine, earlier_rules = LEGS[leg % len(LEGS)]
    dice, retains = SeededDice.of(seed + (leg << 64)), RETENTION.get(leg % 10, "")
    walker = Walker.on(engine, dice, tally, earlier_rules, is_fast=is_fast, retains=retains)
    first, last = tally.steps, tally.steps + steps
    upgrade_at = first + 100 + walker.room.dice.below(200) if earlier_rules else last
    try:
        with cached_rows():
            for _ in walker.steps(last):
                if tally.steps >= last:
                    break
                if tally.steps >= upgrade_at:
                    walker.upgrade()
            if parameters_in_force(walker.stage.version).retention_days:
                for days in (70, 30):  # Open business outlives a survey, and then goes on.
                    walker.pause(days)
                    walker.fill()
                walker.wind_up()
            walker.finish()
    except Exception as error:
        error.add_note(f"At height {walker.stage.height}. To repeat it: {command(seed, leg, steps, is_fast=is_fast)}")
        raise


def command(seed: int, leg: int, steps: int, *, is_fast: bool) -> str:
    return f"python -m tests.market.walk --seed {seed} --first-leg {leg} --steps {steps}{' --fast' * is_fast}"


def legs(steps: int, first_leg: int = 0) -> list[tuple[int, int]]:
    """Return the number and the length of each leg of a walk."""
    return [(first_leg + done // LEG_STEPS, min(LEG_STEPS, steps - done)) for done in range(0, steps, LEG_STEPS)]


def walk(seed: int, steps: int, *, is_fast: bool = False) -> Tally:
    """A walk of a seed, without Hypothesis. The first finding raises."""
    tally = Tally()
    for leg, length in legs(steps):
        walk_leg(seed, leg, length, tally, is_fast=is_fast)
    return tally


@contextmanager
def cached_rows() -> Iterator[None]:
    """Decode equal bytes of a row once. Rows are immutable, and rules, draws and checks all read the same ones."""
    decoded, books.decode_row = books.decode_row, lru_cache(maxsize=20_000)(books.decode_row)
    try:
        yield
    finally:
        books.decode_row = decoded
