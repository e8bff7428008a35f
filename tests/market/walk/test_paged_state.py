"""The walk's blocks give the same roots from pages on disk, or none at all if a page that they need is damaged."""

import random
from collections import Counter

import pytest

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS
from p2pledger.engine.ledger.trade_records import stored_table
from p2pledger.market.execution.transition import execute_block
from tests.market.walk import stage
from tests.market.walk.tally import Tally
from tests.market.walk.walker import walk, walk_leg
from tests.sizes import sized

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not core.compiled, reason="the reference core keeps its state in memory"),
]


@pytest.fixture
def repeats(tmp_path, monkeypatch):
    """Repeat each block of a walk from intact and from damaged pages. Return the cache and the counts of repeats."""
    cache, rng, seen = core.PageCache(str(tmp_path), KEY_WIDTHS, 0, range(0)), random.Random(1), Counter()
    paged, executed, make_block = cache.open_state(), [], stage.Stage.block

    def execute_damaged(batches, expected, **block):
        segments, _, roots, _ = cache.write(paged, 2**40)
        path = tmp_path / f"{rng.choice(segments):010d}.pages"
        intact = path.read_bytes()
        with path.open("r+b", buffering=0) as file:
            file.seek(rng.randrange(len(intact)))
            file.write(bytes(min(4_000, len(intact) - file.tell())))
            damaged = core.PageCache(str(tmp_path), KEY_WIDTHS, 2**30, segments).open_state(roots, spills=False)
            try:
                assert execute_block(damaged, batches, **block).roots == expected.roots
            except core.StateUnreadable:
                seen["unreadable"] += 1
            file.seek(0)
            file.write(intact)

    def record(before, batches, **block):
        expected = execute_block(before, batches, **block)
        if isinstance(before, core.Version):
            executed.append((before, batches, block, expected))
        return expected

    def repeat_from_pages(*arguments, **options):
        """The repeats follow the walk's block, since its auditor would count their movements too."""
        nonlocal paged
        result = make_block(*arguments, **options)
        while executed:
            before, batches, block, expected = executed.pop(0)
            with paged.branch() as branch:  # The walk also goes back to earlier states.
                for table in map(stored_table, before.changed_tables(paged)):
                    for key, _, value in before.changes(paged, table, None, 2**40):
                        branch.delete(table, key) if value is None else branch.put(table, key, value)
                paged = branch.commit()
            assert paged.root() == before.root(), "the copy differs"
            execute_damaged(batches, expected, **block)
            outcome = execute_block(paged, batches, **block)
            assert (outcome.roots, outcome.codes) == (expected.roots, expected.codes)
            paged = outcome.version
            seen["blocks"] += 1
        return result

    monkeypatch.setattr(stage, "execute_block", record)
    monkeypatch.setattr(stage.Stage, "block", repeat_from_pages)
    return cache, seen


def test_neither_the_cache_nor_damage_changes_a_result(repeats):
    cache, seen = repeats
    walk(11, sized(200, full=10_000))
    assert seen["blocks"] > seen["unreadable"] > 0
    assert cache.statistics()[1] > 10 * seen["blocks"]


@pytest.mark.full_size
def test_pages_follow_a_walk_that_goes_back_over_trade_records(repeats):
    _, seen = repeats
    walk_leg(11, 1, 300, Tally())
    assert seen["blocks"]
