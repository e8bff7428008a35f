"""The benchmarks of coupons, dividends and splits reach every holder, and report each phase."""

from __future__ import annotations

import pytest
import trio

from p2pledger.lab.bench import holders, holders_cluster
from p2pledger.lab.bench.coupon import measure
from p2pledger.lab.bench.register import SHARE, Action, Register
from p2pledger.primitives.errors import P2PLedgerError


@pytest.mark.slow
def test_everybody_is_written_down_and_paid_in_blocks_of_a_bounded_size() -> None:
    written, meanwhile, afterwards, paid, redeemed = measure(3_000, 5)
    assert (written.items, written.blocks) == (3_000, 6)
    assert (paid.items, paid.blocks) == (3_000, 12)
    assert (redeemed.items, redeemed.blocks) == (3_000, 6)
    assert meanwhile.items == afterwards.items == 5 * meanwhile.blocks
    assert 0 < paid.median_ms <= paid.longest_ms


@pytest.mark.slow
def test_each_action_is_exact_in_blocks_of_a_bounded_size() -> None:
    phases = {each.what: each for each in holders.measure(1_000, list(Action), has_index=True)}
    assert list(phases) == [f"{action}{part}" for action in Action for part in ("", ", in an index")]
    assert phases["dividend"].blocks >= 2 + 4 + 2 - 1
    assert phases["split"].blocks >= 4


def test_the_recount_finds_one_unit() -> None:
    register = Register([b"a" * 32, b"b" * 32])
    found = {account: (free, locked) for account, free, locked in register.holdings()}
    register.recount(SHARE, found, bytes(32))
    free, locked = found[b"a" * 32]
    for wrong in ({b"a" * 32: (free + 1, locked - 1)}, {b"c" * 32: (1, 0)}):
        with pytest.raises(P2PLedgerError, match="1 holdings of US0378331005@CSDC are wrong"):
            register.recount(SHARE, found | wrong, bytes(32))


@pytest.mark.slow
def test_a_dividend_and_a_split_survive_a_killed_node() -> None:
    """After a third of the holders, the others need two seconds of blocks."""
    overrides, actions = {"due_per_block": 4, "block_interval_ms": 40}, [Action.DIVIDEND, Action.SPLIT]
    options = {"validators": 1, "rate": 1, "seconds": 1, "restarts": True, "overrides": overrides}
    runs = trio.run(lambda: holders_cluster.measure(300, actions, print, **options))
    assert [100 <= run.killed_after < 300 for run in runs] == [True, True]


@pytest.mark.slow
def test_other_trades_settle_before_and_during_a_split() -> None:
    options = {"validators": 1, "rate": 50, "seconds": 1, "overrides": {"due_per_block": 4}}
    [run] = trio.run(lambda: holders_cluster.measure(200, [Action.SPLIT], print, **options))
    assert min(run.before.trades, run.during.trades) > 0
    assert 0 < run.during.p50_ms <= run.during.p99_ms
