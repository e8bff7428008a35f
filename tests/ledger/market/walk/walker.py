"""One walker on one stage: draws, sends, and notes what came of it. Both walks are made of these."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from p2pledger.primitives.schema.forms import Operation
from tests.ledger.market.walk.books.auditor import Auditor
from tests.ledger.market.walk.episodes import Episode, draw_episode
from tests.ledger.market.walk.room import KINDS, MINUTE_MS, Dice, Room, SeededDice
from tests.ledger.market.walk.stage import Stage, founded
from tests.ledger.market.walk.tally import Tally

LEG_STEPS = 500
"""Transactions of the seeded walk on one stage, before the next one begins."""
LEGS = (("simplex", 0), ("pos", 0), ("pos", 4), ("simplex", 0), ("pos", 0))
"""The stages in turn: the engine, and the rules version before an upgrade in mid-leg (0: no upgrade)."""
_PACE_MS = 59 * MINUTE_MS
"""A task that is over an hour late proves an outage."""


@dataclass
class Walker:
    """``steps`` counts transactions."""

    stage: Stage
    room: Room
    tally: Tally = field(default_factory=Tally)

    @classmethod
    def on(cls, engine: str, dice: Dice, tally: Tally, earlier_rules: int = 0, *, is_fast: bool = False) -> Walker:
        stage = (founded(engine, earlier_rules) if earlier_rules else founded(engine)).again()
        stage.is_fast, stage.auditor = is_fast, Auditor(stage.version) if stage.rules_version >= 4 else None
        return cls(stage, Room(stage, dice), tally)

    def draw(self, kinds: Sequence[type[Operation]] = KINDS) -> list[Operation]:
        while True:
            drawn = self.room.drawn(self.room.pick(kinds))
            if not self.stage.earlier_rules or all(each.needed_rules() <= self.stage.rules_version for each in drawn):
                return drawn

    def send(self, transactions: Sequence[tuple[bytes, tuple[Operation, ...]]], time_ms: int) -> None:
        outcome = self.stage.block(transactions, time_ms)
        for index, (_, operations) in enumerate(transactions):
            self.tally.note(outcome.receipt(index), operations)

    def operate(self, kinds: Sequence[type[Operation]] = KINDS) -> None:
        """One transaction in a block of its own."""
        self.send([self.room.transaction(self.draw(kinds))], self.room.moment_of_next_block())

    def operate_together(self) -> None:
        """A transaction of several operations."""
        operations = [operation for _ in range(2) for operation in self.draw()]
        self.send([self.room.transaction(operations)], self.room.moment_of_next_block())

    def fill(self) -> None:
        """A block of several transactions."""
        count = self.room.pick((2, 3, 4))
        self.send([self.room.transaction(self.draw()) for _ in range(count)], self.room.moment_of_next_block())

    def be_careless(self) -> None:
        """A transaction that breaks a rule of all transactions."""
        self.send([self.room.careless(self.draw())], self.room.moment_of_next_block())

    def wait(self) -> None:
        """An empty block."""
        self.send([], self.room.moment_of_next_block())

    def play(self, episode: Episode, kinds: Sequence[type[Operation]] = KINDS) -> Iterator[None]:
        """Play an episode, and yield after each block. Its spare blocks get a transaction of these kinds, if any."""
        stage, room = self.stage, self.room

        def send(operations: Sequence[Operation], time_ms: int) -> None:
            operations = operations or (self.draw(kinds) if kinds else ())
            self.send([room.transaction(operations)] if operations else [], time_ms)

        self.tally.others["episodes"] += 1
        for time_ms, cue in episode.cues:
            while stage.now_ms + _PACE_MS < time_ms:
                yield send((), stage.now_ms + _PACE_MS)
            time_ms = max(time_ms, room.now_ms)
            yield send((), time_ms + cue) if isinstance(cue, int) else send(cue(), time_ms)

    def upgrade(self) -> None:
        """Go on under the newest rules, with all open business. A block's header names its rules."""
        self.tally.others["upgrades from rules version 4"] += bool(self.stage.earlier_rules)
        self.stage.earlier_rules = 0

    def finish(self) -> None:
        """Adds everything up, and notes what the stage has counted."""
        stage, tally = self.stage, self.tally
        stage.add_up()
        tally.blocks += stage.blocks
        tally.others["buckets that something left or came into, each on a way that there is"] += stage.moved
        tally.worked.update(item.name.lower() for item in stage.worked.elements())
        tally.others["locked instructions that settled as foretold"] += stage.kept
        tally.others.update(stage.auditor.counts if stage.auditor else {})

    def steps(self, last: int) -> Iterator[None]:
        """Make random blocks and episodes for ever, and yield after each block. ``last`` is the caller's last step."""
        room = self.room
        while True:
            if self.stage.auditor and room.one_in(120):
                yield from self.play(draw_episode(room))
            match room.dice.below(20):
                case 0:
                    yield self.be_careless()
                case 1 | 2:
                    yield self.operate_together()
                case 3 if last - self.tally.steps >= 4:
                    yield self.fill()
                case 4:
                    yield self.wait()
                case _:
                    yield self.operate()


def walk(seed: int, steps: int, *, is_fast: bool = False, first_leg: int = 0) -> Tally:
    """A walk of a seed, without Hypothesis. Each leg has a fresh stage and its own generator, so it can be rerun."""
    tally = Tally()
    for leg in range(first_leg, first_leg + (steps + LEG_STEPS - 1) // LEG_STEPS):
        engine, earlier_rules = LEGS[leg % len(LEGS)]
        walker = Walker.on(engine, SeededDice.of(seed + (leg << 64)), tally, earlier_rules, is_fast=is_fast)
        last = min(steps, tally.steps + LEG_STEPS)
        upgrade_at = tally.steps + 100 + walker.room.dice.below(200) if earlier_rules else last
        try:
            for _ in walker.steps(last):
                if tally.steps >= last:
                    break
                if tally.steps >= upgrade_at:
                    walker.upgrade()
            walker.finish()
        except Exception as error:
            error.add_note(f"At height {walker.stage.height}. To repeat it: --seed {seed} --first-leg {leg}")
            raise
    return tally
