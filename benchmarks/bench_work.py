"""What each operation costs in the rules in Python, beside the work that it is charged (docs/operating/capacity.md).

    python benchmarks/bench_work.py [--steps 3000]

Operations come from the walk of the tests, which meets all of them, and from cases at the limits of the rules. Each
is timed by processor time, and the fastest of three tries counts. For each kind the case that comes nearest to its
charge is printed. Full blocks follow. The exit code is 1 if anything took longer than it is charged.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from p2pledger import core
from p2pledger.ledger.books import Books
from p2pledger.ledger.capacity import DueBudget
from p2pledger.ledger.market.catalogue import RULES
from p2pledger.ledger.market.conditions.holders import MOST_COUNTED
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.ledger.tables import Holding, Table, holding_key
from p2pledger.ledger.transition import execute_block, execute_block_in_python
from p2pledger.primitives.chain.transactions import OPERATIONS, Transfer, read_operation
from p2pledger.primitives.chain.work import COSTS, DEFAULT_WORK, DUE_WORK, LEGS_INCLUDED, WORK
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.market.instructions import MOST_LEGS, AddLegs, Instruct, Leg, LockInstruction, Origin, Settle
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.schema.forms import Operation, operation_name
from tests.ledger.market.market_world import BOND, CASH, DAY_MS, LIMITS, account
from tests.ledger.market.trading import calendar
from tests.ledger.market.walk.room import SeededDice
from tests.ledger.market.walk.stage import Stage, crowd, founded, opened
from tests.ledger.market.walk.tally import Tally
from tests.ledger.market.walk.walker import Walker

BLOCK_WORK = 500_000
ALICE, BOB = account("alice"), account("bob")


@dataclass(frozen=True)
class Case:
    what: str
    took_us: int
    charged: int
    size_bytes: int = 0


def fastest_us(run: Callable[[], object]) -> int:
    def once() -> int:
        begun = time.thread_time_ns()
        run()
        return (time.thread_time_ns() - begun) // 1_000

    return min(once() for _ in range(3))


def executed(version: core.Version, place: BlockContext, data: bytes) -> core.Version:
    """The state after one encoded operation, read, judged and hashed as in a block."""
    operation = read_operation(decode(data, limit_bytes=len(data), what="operation"))
    rule = RULES[type(operation)]
    with version.branch() as branch, suppress(Refused):
        books = Books(branch)
        for signer in rule.must_sign(books, operation):
            books.account(signer)
        DueBudget(1).take(books, operation, 0)
        rule.execute(books, operation, place)
        books.post(branch)
        version = branch.commit()
        version.root()
    return version


def timed(stage: Stage, operations: Sequence[Operation], *, must_succeed: bool = False) -> list[Case]:
    """Operations one after the other, on a copy of the stage's state."""
    place = BlockContext(stage.height + 1, stage.now_ms + 1, stage.spec, stage.rules_version)
    version, cases = stage.version, []
    for operation in operations:
        name, data = operation_name(type(operation)), encode(operation.values())
        fixed, by_byte = WORK.get(name, DEFAULT_WORK)
        charged = fixed + by_byte * len(data) + DUE_WORK * DueBudget(1).take(Books(version), operation, 0)
        run = partial(executed, version, place, data)
        cases.append(Case(name, fastest_us(run), charged, len(data)))
        before, version = version, run()
        assert version is not before or not must_succeed, f"{name} was refused"
    return cases


def walked(steps: int) -> list[Case]:
    cases = []
    for seed, engine in enumerate(("simplex", *["pos"] * 5)):
        walker = Walker.on(engine, SeededDice.of(seed), Tally())
        walker.stage.checked = False
        for _ in range(steps // 6):
            operations = walker.draw()
            cases += timed(walker.stage, operations)
            walker.send([walker.room.transaction(operations)], walker.room.moment_of_next_block())
    return cases


def instruction(stage: Stage, count: int, number: int = 0) -> Instruct:
    """Alice pays many accounts today; at most 512 of the legs come with it."""
    takers, today = crowd(), stage.now_ms // DAY_MS
    legs = tuple(Leg(ALICE, opened(takers[at % len(takers)]), CASH, 1) for at in range(min(count, 512)))
    return Instruct(ALICE, number.to_bytes(16, "big"), Origin.PARTY, b"", "", today, today, "", 0, count, legs)


def at_the_limits() -> list[Case]:
    stage = founded("pos").again()
    stories: list[list[Operation]] = []
    for count in (LEGS_INCLUDED, MOST_LEGS):
        made = instruction(stage, count)
        more = [AddLegs(made.id, ALICE, first, made.legs) for first in range(512, count, 512)]
        stories += [[made, *more, last(made.id, ALICE)] for last in (Settle, LockInstruction)]
    stories.append([calendar("LONG", holidays=tuple(range(30_000, 34_096)))])
    freeze = Order(account("regulator"), account("court"), bytes(16), Power.FREEZE, account("giant"))
    stories.append([*(Transfer(ALICE, opened(name), CASH, 1) for name in crowd()), freeze])
    cases = [case for story in stories for case in timed(stage, story, must_succeed=True)]
    with stage.version.branch() as branch:
        for number in range(MOST_COUNTED - 10):
            branch.put(Table.HOLDINGS, holding_key(BOND, sha256(b"%d" % number).digest()), Holding(1).encode())
        stage.version = branch.commit()
    return cases + timed(stage, [SetHolderRules(account("csdc"), BOND, most_holders=10**6)], must_succeed=True)


def full_blocks() -> list[Case]:
    stage = founded("pos").again()
    spec, header = stage.spec, stage.header(stage.now_ms + 1)

    def block(operations: Callable[[int], Sequence[Operation]]) -> list[core.Columns]:
        def columns(count: int) -> core.Columns:
            signed = [stage.signed(operations(number), ("alice", "bob"), ALICE) for number in range(count)]
            return core.scan_transactions(signed, spec.network_id, LIMITS)[0]

        return [columns(BLOCK_WORK // sum(columns(1).work(COSTS)))]

    trades = block(lambda _: (Transfer(ALICE, BOB, BOND, 1), Transfer(BOB, ALICE, CASH, 1)))
    instructions = block(lambda number: (instruction(stage, 2, number),))
    cases = []
    for what, batches in (("trades", trades), ("instructions", instructions)):
        for where, execute in (("the core", execute_block), ("Python", execute_block_in_python)):
            run = partial(execute, stage.version, batches, header=header, spec=spec)
            assert not any(run().codes)
            title = f"a block of {batches[0].count:,} {what} in {where}"
            cases.append(Case(title, fastest_us(run), BLOCK_WORK, len(batches[0].data)))
    entered = execute_block(stage.version, instructions, header=header, spec=spec).version
    later = replace(header, height=header.height + 1, view=header.view + 1, time_ms=header.time_ms + DAY_MS)
    due = partial(execute_block_in_python, entered, [], header=later, spec=spec)
    cases.append(Case("a block of due settlements in Python", fastest_us(due), due().due.cost * DUE_WORK))
    return [*cases, Case("counting the work of the trades", fastest_us(lambda: trades[0].work(COSTS)), BLOCK_WORK)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=3_000, help="transactions of the walk")
    steps = parser.parse_args().steps
    blocks, cases = full_blocks(), at_the_limits() + walked(steps)
    nearest = {case.what: case for case in sorted(cases, key=lambda case: case.took_us / case.charged)}
    print(f"{'':<42}{'bytes':>10}{'took, us':>10}{'charged':>10}")
    for case in [*(nearest[name] for name in sorted(nearest)), *blocks]:
        mark = "  above its charge" if case.took_us > case.charged else ""
        print(f"{case.what:<42}{case.size_bytes:>10,}{case.took_us:>10,}{case.charged:>10,}{mark}")
    if unmet := sorted(set(map(operation_name, OPERATIONS.values())) - set(nearest)):
        print(f"not met in so few steps: {', '.join(unmet)}")
    return int(any(case.took_us > case.charged for case in cases + blocks))


if __name__ == "__main__":
    sys.exit(main())
