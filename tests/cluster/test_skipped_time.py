"""Advancing a cluster's clocks runs the skipped tasks on time."""

import time
from datetime import timedelta

import pytest

from p2pledger import Cluster
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.node.skipped_time import MAX_BLOCKS, SkippedTime
from p2pledger.market.application import MARKET
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.market.market_world import founded

CASH, BOND = "CNY@ICBC", "CND100000017@CSDC"


def stop_ms(tasks, height=7):
    world = founded()
    branch = world.version.branch()
    books = Books(branch)
    for time_ms, kind in tasks:
        schedule(books, time_ms, kind, bytes(32))
    books.post(branch)
    return SkippedTime(1_000, 2 * DAY_MS, height=7).block_time_ms(MARKET, branch, height, 0)


def test_blocks_are_dated_within_the_period_and_their_number_is_bounded():
    times = [stop_ms([(due_ms, DueKind.SETTLE)]) for due_ms in (0, 1_500, 2 * DAY_MS, 2 * DAY_MS + 1)]
    assert times == [1_000, 1_500, 2 * DAY_MS, None]
    assert (stop_ms([]), stop_ms([(1_500, DueKind.SETTLE)], 7 + MAX_BLOCKS)) == (None, None)


def test_frequent_retries_get_few_blocks_and_hide_no_other_task():
    retry = (3_600_000, DueKind.PAY_HOLDERS)
    assert (stop_ms([retry]), stop_ms([retry, (9_000_000, DueKind.SETTLE)])) == (DAY_MS, 9_000_000)
    assert stop_ms([(3_600_000, DueKind.COLLECT_DEBTS)]) is None


@pytest.mark.slow
async def test_each_skipped_cut_off_costs_a_penalty_before_the_next_transaction():
    day = time.time_ns() // 1_000_000 // DAY_MS + 2
    hours = {"opening_minute": "08:00", "settlement_minute": "14:00", "cut_off_minute": "16:00", "late": "refuse"}
    trade = {"trade_day": day_text(day), "settle_day": day_text(day), "calendar": "X", "tolerance": 0, "leg_count": 1}
    trade |= {"origin": "party", "reference": "T-1", "legs": f"broker-1,broker-2,{BOND},2000000"}
    async with Cluster(4, seed=7, processes=False) as cluster:
        ledger = await cluster.ledger("broker-1")
        for name, fields in (
            ("set_calendar", {"by": "CSDC", "name": "X", "utc_offset": "+00:00", "weekend": "", **hours}),
            ("set_fail_rules", {"by": "CSDC", "calendar": "X", "money": CASH, "publishers": "CSDC", "greatest_age": 9}),
            ("publish_value", {"by": "CSDC", "name": BOND, "day": day_text(day), "value": "100"}),
            ("instruct", {"by": "broker-1", "counterparty": "broker-2", **trade}),
            ("instruct", {"by": "broker-2", "counterparty": "broker-1", **trade}),
        ):
            (await ledger.do(name, **fields)).check()
        end_ms = (day + 3) * DAY_MS + 3_600_000
        cluster.advance(timedelta(milliseconds=end_ms - time.time_ns() // 1_000_000 - DAY_MS))
        cluster.advance(timedelta(days=1))
        assert (await ledger.transfer("broker-3", "broker-4", CASH, 1)).check().time_ms >= end_ms - 1_000
        lines = (await ledger.client.penalties((await ledger.names()).accounts["broker-1"])).statement.lines
        assert [(line.day - day, line.status) for line in lines] == [(0, "owed"), (1, "owed"), (2, "owed")]
