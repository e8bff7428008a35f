"""The shortcuts of the explorer's lists and reports, where they meet netting and closed networks."""

from contextlib import closing, contextmanager
from math import inf

import pytest

from p2pledger.engine.directory.config import load_config
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.index.past import Past
from p2pledger.oversight.data import selected
from p2pledger.oversight.data.source import Selection
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports import workload
from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.web.instructions import due
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.reports import fails_report, venues_report
from tests.market.features.netting.house import NET
from tests.market.small_market import key
from tests.market.trading import TODAY, at, dvp
from tests.oversight.data.cached_walks import expected_rows, rows_from_cache
from tests.oversight.data.trading_days import BOB, made, trading_days
from tests.oversight.reports.selections import all_pages

pytestmark = pytest.mark.slow


@contextmanager
def reader_of(days, name):
    with closing(Past.beside(days.directory)) as past:
        options = {"config": load_config(days.directory), "key": key(name).public_key, "session": name}
        yield ReadContext(past, past.index.height, until_s=inf, **options)


def test_shortcuts_lose_no_trade_while_a_cycle_closes_over_many_blocks(tmp_path, monkeypatch):
    """A gathered trade is open, but has no task. So it is no longer due."""
    monkeypatch.setattr(selected, "_COST", 0)
    with trading_days(tmp_path / "node", due_per_block=8) as days:
        days.block(at(TODAY, 9), *(([made(0, f"N{number}", dvp(), calendar=NET)], "sse") for number in range(20)))
        opening = days.world.height
        for step in range(30):
            days.block(at(TODAY, 10) + step)
        days.index()
        blocks_with_gathered_trades = 0
        with reader_of(days, "bob") as newest:
            for context in map(newest.at, range(opening, newest.height + 1)):
                books = context.read.books
                own = {
                    identifier: row
                    for identifier, row in books.rows(InstructionRow)
                    if row.is_open and any(BOB in (leg.giver, leg.taker) for leg in legs_of(books, identifier))
                }
                waiting = [identifier for identifier, row in own.items() if row.due_kind != DueKind.CYCLE]
                blocks_with_gathered_trades += len(waiting) < len(own)
                assert sorted(each.line.id for each in all_pages(due, context, BOB)) == waiting
                for party in b"", BOB:
                    question = context.past, TABLES["trades"], Selection(0, context.height, party=party)
                    rows = rows_from_cache(*question)
                    assert (len(rows), rows) == (20, expected_rows(*question))
        assert blocks_with_gathered_trades > 1
        assert not own


@pytest.mark.parametrize("report", [venues_report, fails_report])
def test_a_later_first_day_makes_a_members_report_quick_in_a_closed_network(tmp_path, monkeypatch, report):
    with trading_days(tmp_path / "node") as days:
        days.close_network()
        days.play(3)
        monkeypatch.setattr(workload, "MAX_RECORDS", 40)
        with reader_of(days, "bob") as context:
            for first in "", "1":
                with pytest.raises(InvalidInput, match="may take long"):
                    report(context, first, only_quick=True)
            last_day = str(days.ends[-2] + 1)
            assert report(context, last_day, only_quick=True) == report(context, last_day)
