"""One long seeded walk over all operations, without Hypothesis; and the model that watches it.

What is looked at after every block is written in ``stage.py`` and ``ways.py``. Run with ``-s`` for the table of what
occurred, or ``python -m tests.market.walk``; an operation or a refusal that never did is a failure.
"""

from __future__ import annotations

import pytest

from p2pledger.engine.ledger.books import Books, Row
from p2pledger.engine.ledger.tables import Holding, Table, holding_key, lock_key
from p2pledger.engine.ledger.tables import Lock as LockRow
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from tests.market.market_world import BOND, account
from tests.market.small_market import altered
from tests.market.walk.rare import complete
from tests.market.walk.stage import ENGINES, Stage, founded
from tests.market.walk.walker import walk
from tests.market.walk.ways import Act, spots, trespasses
from tests.sizes import sized

SEED = 2026
STEPS = sized(5_000, full=10_000)
ALICE, BOB = account("alice"), account("bob")


@pytest.mark.slow
def test_a_long_walk_reaches_every_operation_and_refusal() -> None:
    tally = walk(SEED, STEPS)
    assert tally.steps >= STEPS
    complete(tally)
    print(f"\n{tally.table()}")
    assert tally.missing() == []


@pytest.mark.slow
def test_what_rules_write_is_what_is_read_of_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The rows of a transaction are read back as they were put, and later from their bytes: it has to be the same."""
    put, count = Books.put, 0

    def careful_put(books: Books, kind: type[Row], key: bytes, row: Row | None) -> None:
        nonlocal count
        if row is not None:
            count += 1
            assert type(row) is kind
            assert repr(kind.decode(row.encode())) == repr(row), "types count too: True is not 1"
        put(books, kind, key, row)

    monkeypatch.setattr(Books, "put", careful_put)
    walk(SEED, 400)
    assert count > 400


# The model of buckets sees what it is there to see


def held(stage: Stage, who: bytes) -> Holding:
    return stage.books.holding(BOND, who)


def seen(stage: Stage, changes: dict[tuple[Table, bytes], bytes | None], *acts: Act) -> list[str]:
    """What the model says of rows that were changed by hand."""
    after = stage.version
    for (table, row_key), row in changes.items():
        after = altered(after, table, row_key, row)
    return trespasses(stage.version, after, spots(stage.version), spots(after), acts, [], stage.rules_version)[1]


@pytest.mark.parametrize("engine", ENGINES)
def test_units_that_leave_free_by_no_operation_are_seen(engine: str) -> None:
    stage = founded(engine).again()
    mine, theirs = held(stage, ALICE), held(stage, BOB)
    moved = {
        (Table.HOLDINGS, holding_key(BOND, ALICE)): Holding(mine.free - 7, mine.locked).encode(),
        (Table.HOLDINGS, holding_key(BOND, BOB)): Holding(theirs.free + 7, theirs.locked).encode(),
    }
    assert seen(stage, moved, Act(Transfer(ALICE, BOB, BOND, 7))) == []
    assert len(seen(stage, moved)) == 2, "nobody has sent them, and nobody should have them"
    assert len(seen(stage, moved, Act(Transfer(ALICE, BOB, BOND, 6)))) == 1, "one too many"
    assert len(seen(stage, moved, Act(Transfer(ALICE, account("carol"), BOND, 7)))) == 1, "bob is not carol"


def test_units_that_leave_a_lock_but_by_its_controller_are_seen() -> None:
    stage = founded("simplex").again()
    mine = held(stage, ALICE)
    locked = altered(
        stage.version, Table.HOLDINGS, holding_key(BOND, ALICE), Holding(mine.free - 5, mine.locked + 5).encode()
    )
    stage.version = altered(locked, Table.LOCKS, lock_key(BOND, ALICE, BOB), LockRow(5).encode())
    back = {
        (Table.HOLDINGS, holding_key(BOND, ALICE)): mine.encode(),
        (Table.LOCKS, lock_key(BOND, ALICE, BOB)): None,
    }
    assert seen(stage, back, Act(Release(ALICE, BOND, 5, BOB))) == []
    assert len(seen(stage, back, Act(Release(ALICE, BOND, 5, account("carol"))))) == 1
    assert len(seen(stage, back, Act(Lock(ALICE, BOND, 5, BOB)))) == 1
