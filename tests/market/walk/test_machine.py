"""A state machine of Hypothesis over all operations: thousands of transactions in short stories, each on a fresh stage.

What to do next is drawn in the room that the seeded walk uses too; all that must hold is looked at by the stage, after
every block. A story that breaks something is shrunk to its shortest form. Run with ``-s`` for the table of what
occurred at full size, where an operation or a refusal that never did is a failure.
"""

from __future__ import annotations

from collections import Counter
from functools import cache
from typing import ClassVar

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from p2pledger.primitives.schema.schemas import Operation
from tests.market.walk.rare import complete
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.stage import ENGINES
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows

STEPS = 10_000
STORY_STEPS = 60
STORIES = 10
"""In one series. From the eleventh on Hypothesis would vary those that it has, and tell each of them seven times."""
MAX_SERIES = 20
CHANCE = st.tuples(*[st.integers(0, 99)] * 8).map(lambda parts: sum(part * 100**at for at, part in enumerate(parts)))
"""A number for each step, from which all choices in it follow. A story shrinks by whole steps, and by their kinds.

Made of small ones: among greater ones Hypothesis likes those that stand in the program's source, in as much of it as
was loaded, and the stories would be others with each constant and with each test that ran before.
"""


@cache
def _kinds(first: int, last: int) -> tuple[type[Operation], ...]:
    return tuple(kind for kind in KINDS if first <= kind.code <= last)


class Market(RuleBasedStateMachine):
    """Everybody does what comes to his mind."""

    tally: ClassVar[Tally] = Tally()
    walker: Walker
    met: Counter[int]

    @initialize(engine=st.sampled_from(ENGINES), chance=CHANCE)
    def begin(self, engine: str, chance: int) -> None:
        self.walker, self.met = Walker.on(engine, SeededDice.of(chance), self.tally), Counter()

    def _throw(self, chance: int) -> Walker:
        """The walker, with dice that follow from a number, and from how often it came: equal numbers act unlike."""
        self.met[chance] += 1
        self.walker.room.dice = SeededDice.of((chance << 16) + self.met[chance])
        return self.walker

    def _step(self, chance: int, first: int, last: int) -> None:
        walker = self._throw(chance)
        (walker.fill if walker.room.one_in(2) else walker.operate)(_kinds(first, last))

    @rule(chance=CHANCE)
    def hold_and_transfer(self, chance: int) -> None:
        self._step(chance, 1, 15)

    @rule(chance=CHANCE)
    def keep_parties_and_accounts(self, chance: int) -> None:
        self._step(chance, 32, 36)

    @rule(chance=CHANCE)
    def describe_admit_and_draft(self, chance: int) -> None:
        self._step(chance, 37, 49)

    @rule(chance=CHANCE)
    def agree_and_settle(self, chance: int) -> None:
        self._step(chance, 50, 56)

    @rule(chance=CHANCE)
    def be_late_and_settle_in_parts(self, chance: int) -> None:
        self._step(chance, 123, 127)

    @rule(chance=CHANCE)
    def offer_and_keep_calendars(self, chance: int) -> None:
        self._step(chance, 57, 64)

    @rule(chance=CHANCE)
    def limit_and_commit(self, chance: int) -> None:
        self._step(chance, 116, 122)

    @rule(chance=CHANCE)
    def pay_and_cross(self, chance: int) -> None:
        self._step(chance, 65, 79)

    @rule(chance=CHANCE)
    def net_and_default(self, chance: int) -> None:
        self._step(chance, 96, 103)

    @rule(chance=CHANCE)
    def order_and_escrow(self, chance: int) -> None:
        self._step(chance, 80, 95)

    @rule(chance=CHANCE)
    def lend_against_collateral(self, chance: int) -> None:
        self._step(chance, 104, 115)

    @rule(chance=CHANCE)
    def pay_debts_and_retry_tasks(self, chance: int) -> None:
        self._step(chance, 128, 255)

    @rule(chance=CHANCE)
    def govern_and_recover(self, chance: int) -> None:
        self._step(chance, 16, 31)

    @rule(chance=CHANCE)
    def do_several_things_at_once(self, chance: int) -> None:
        self._throw(chance).operate_together()

    @rule(chance=CHANCE)
    def fill_a_block(self, chance: int) -> None:
        self._throw(chance).fill()

    @rule(chance=CHANCE)
    def send_carelessly(self, chance: int) -> None:
        self._throw(chance).be_careless()

    @rule(chance=CHANCE)
    def let_time_pass(self, chance: int) -> None:
        self._throw(chance).wait()

    def teardown(self) -> None:
        if hasattr(self, "walker"):
            self.walker.finish()


@pytest.mark.slow
@pytest.mark.full_size  # The seeded walk requires every operation and refusal at both sizes.
def test_whatever_everybody_does_the_books_add_up_and_nothing_is_refused_that_was_promised() -> None:
    Market.tally = Tally()
    series = iter(range(MAX_SERIES))
    while Market.tally.steps < STEPS:
        tell(next(series))
    complete(Market.tally)
    # A reason without a deliberate draw may need more stories.
    for number in series:
        if missing := _missing():
            print(f"after {number} series still missing: {', '.join(missing)}")
            tell(number)
    print(f"\n{Market.tally.table()}")
    assert _missing() == []


def _missing() -> list[str]:
    """Stories begin under the newest rules. Only the seeded walk upgrades, and so indexes older rows."""
    return [each for each in Market.tally.missing() if each != "scheduled task index_rows"]


@cached_rows()
def tell(number: int) -> None:
    """One series of stories."""
    run_state_machine_as_test(
        seed(number)(Market),
        settings=settings(
            max_examples=STORIES,
            stateful_step_count=STORY_STEPS,
            deadline=None,
            database=None,
            phases=(Phase.generate, Phase.shrink),
            suppress_health_check=list(HealthCheck),
        ),
    )
