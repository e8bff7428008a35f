"""A seeded walk under frozen rules, which logs its blocks and their results.

It takes its market and many draws from ``tests/market/walk``, but none of the checks: a frozen rule must keep even a
wrong result. Transactions that need a later rules version are left out, as a proposer would leave them out.
"""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.versions import RULES_VERSIONS, Gate
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import DAY_MS, account
from tests.market.walk.episodes import draw_episode, own_sides
from tests.market.walk.room import MINUTE_MS, Room, SeededDice
from tests.market.walk.stage import ENGINES, Stage, found, genesis
from tests.market.walk.walker import Walker, cached_rows
from tests.market.walk.ways import spots
from tests.released.comparison import business
from tests.released.comparison.execution import execute
from tests.released.comparison.matching import Deals
from tests.released.history import NEWEST_RULES_OF, RELEASED

FROZEN_RULES = tuple(version for version in RULES_VERSIONS if version <= NEWEST_RULES_OF[RELEASED[-1]])
PLANS = (*((version,) for version in FROZEN_RULES), FROZEN_RULES, FROZEN_RULES[-2:])
"""The rules versions through which a walk passes. Consecutive seeds take consecutive plans."""
ROUNDS = 24
"""Each has some business at one time, and then around the next boundary."""
DEALS_PER_ROUND = 3
_MAX_TASK_BLOCKS = 30
"""Blocks for scheduled tasks on the way to a boundary. The rest of the way is an outage."""


class LoggedBlock(NamedTuple):
    header: Header
    batches: list[bytes]
    transactions: list[tuple[Operation, ...]]
    result: dict


@dataclass
class LoggedStage(Stage):
    log: list[LoggedBlock] = field(default_factory=list)

    def block(self, transactions, time_ms):
        header = self.header(time_ms)
        batches = [self._batch(number, signed) for number, (signed, _) in enumerate(transactions)]
        outcome, result = execute(self.version, self.spec, header.encode(), batches)
        self.log.append(LoggedBlock(header, batches, [operations for _, operations in transactions], result))
        self.version, self.height, self.now_ms = outcome.version, header.height, time_ms
        return outcome


class BoundaryWalker(Walker):
    def send(self, transactions, time_ms):
        in_force = [
            (signed, operations)
            for signed, operations in transactions
            if all(each.min_rules_version() <= self.stage.rules_version for each in operations)
        ]
        super().send(in_force, max(time_ms, self.stage.now_ms + 1))

    def send_founding(self, operations, *signers):
        listed = [operations] if isinstance(operations, Operation) else operations
        self.send([(self.stage.signed(listed, signers, account(signers[0])), listed)], self.room.now_ms)

    def play_round(self):
        stage, room = self.stage, self.room
        stage.spots = spots(stage.version)
        for transaction in business.draw(room):
            self.send([transaction], room.now_ms)
        self.send(business.draw_sides(room), room.now_ms)
        self.send(self._several(4, business.KINDS), room.now_ms)
        self.send([*self._several(2), room.careless(self.draw())], room.now_ms)
        boundary_ms = self.draw_boundary_ms()
        request, executions = business.draw_request(room, boundary_ms)
        self.send(request, room.now_ms)
        if not room.one_in(5):
            self.run_tasks(boundary_ms - 1)
        for offset_ms in (-1, 0, 1):
            execution = business.sign_as_clerk(room, room.pick(executions))
            self.send([execution, *business.draw(room)], boundary_ms + offset_ms)

    def play_deals(self, deals):
        """Enter new deals, and return to earlier ones. At times days pass first, in which finished trades retire."""
        room = self.room
        if room.one_in(6):
            self.pause(room.pick((2, 4, 7)))
        for draw in (deals.draw_steps, deals.draw_later_steps) * DEALS_PER_ROUND:
            steps = draw()
            if room.one_in(3):
                self.send([room.transaction([each]) for each in steps], room.now_ms)
            else:
                for each in steps:
                    self.send([room.transaction([each])], room.now_ms)
            deals.count_situations()

    def draw_boundary_ms(self):
        """Return a coming time at which a rule changes its answer; seldom one that is weeks ahead."""
        room = self.room
        after_ms = room.now_ms + 1
        if room.one_in(15):
            after_ms += room.pick((2, 30, 95)) * DAY_MS
        calendar = require_calendar(room.books, room.pick(("A", "A", "A", "B")))
        today = calendar.day_of(after_ms)
        times = {next_work_ms(self.stage.version) or 0}
        for day in (calendar.business_day_from(today), calendar.business_day_from(today + 1)):
            times |= {calendar.opening_ms(day), calendar.settlement_ms(day), calendar.time_ms(day + 1, 0)}
            times |= {calendar.cut_off_ms(day) - minutes * MINUTE_MS for minutes in (15, 5, 0)}
        return room.pick(sorted(each for each in times if each > after_ms)[:2])

    def run_tasks(self, until_ms):
        for _ in range(_MAX_TASK_BLOCKS):
            due_ms = next_work_ms(self.stage.version)
            if due_ms is None or max(due_ms, self.stage.now_ms + 1) >= until_ms:
                break
            self.send([], due_ms)


def draw_genesis(dice, rules_version, has_retention):
    """Some networks have a small task budget, and so backlogs. Most remember retired trades for 30 days."""
    retention_days = int(Gate.RETENTION.applies(rules_version) and has_retention)
    made = genesis(ENGINES[dice.below(len(ENGINES))], retention_days)
    window_days = retention_days * (5, 30, 30)[dice.below(3)]
    parameters = replace(made.parameters, due_per_block=(8, 40, 400)[dice.below(3)], duplicate_window_days=window_days)
    return replace(made, rules=rules_version, parameters=parameters).check()


@cached_rows()
def walk(seed, rules_version, tally) -> LoggedStage:
    """Walk under one rules version; with None, under those of the seed's plan."""
    plan = (rules_version,) if rules_version else PLANS[seed % len(PLANS)]
    dice = SeededDice.of(seed)
    stage = LoggedStage.from_genesis(draw_genesis(dice, plan[0], has_retention=seed % 4 != 3))
    stage.earlier_rules = plan[0]
    room = Room(stage, dice)
    walker = BoundaryWalker(stage, room, tally)
    found(stage, walker.send_founding, has_crowd=False)
    deals = Deals(room, tally.others)
    for version in plan:
        stage.earlier_rules = version
        walker.send(business.set_up_markets(room), room.now_ms)
        has_deals = Gate.TRADES_SETTLE_ONCE.applies(version)  # Those of version 7 are open during the upgrade to 8.
        for operation in deals.set_up() if has_deals else ():
            walker.send([room.transaction([operation])], room.now_ms)
        for _ in range(ROUNDS // len(plan)):
            if has_deals:
                walker.play_deals(deals)
            walker.play_round()
    if stage.rules_version >= 4:  # Episodes need the operations of that version.
        list(walker.play(draw_episode(room), kinds=()))
    if stage.rules_version >= 7:
        list(walker.play(draw_episode(room, own_sides), kinds=()))
    tally.blocks += len(stage.log)
    return stage


def command(seed, rules_version=None) -> str:
    rules = f" --rules {rules_version}" if rules_version else ""
    return f"python -m tests.released.comparison --seeds {seed}{rules}"
