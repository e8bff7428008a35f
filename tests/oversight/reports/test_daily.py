"""A day's reports cost that day's business, and say the same whether or not its records have retired."""

import shutil
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from p2pledger.engine.directory.config import INDEX_FOLDER
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.store import Index
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.oversight.reports.fails import fails
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trades import trades
from p2pledger.oversight.reports.venues import venue_times
from tests.market.market_world import account
from tests.market.small_market import key
from tests.oversight.data.trading_days import HELD_DAYS, TradingDays, trading_days

pytestmark = pytest.mark.slow

DAYS = 14


def played(directory: Path, **parameters: int) -> Iterator[TradingDays]:
    with trading_days(directory / "node", **parameters) as days:
        days.play(DAYS)
        days.close_network()
        yield days


@pytest.fixture(scope="module")
def kept(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TradingDays]:
    yield from played(tmp_path_factory.mktemp("kept"))


@pytest.fixture(scope="module")
def retired(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TradingDays]:
    yield from played(tmp_path_factory.mktemp("retired"), retention_days=1)


def reports(past: Past, after: int, last: int, reader: str = "csdc") -> dict[str, list[Any]]:
    read = reading_at(past, last, past.reader(key(reader).public_key, reader))

    def feed(**filters: Any) -> list[Any]:
        """The identifier of a transaction depends on the network."""
        return [
            each if each.way == "instruction" else replace(each, id=b"")
            for each in trades(past, read, after, **filters)
        ]

    return {
        "feed": feed(),
        "newest first": feed(newest_first=True),
        "of the central counterparty": feed(party=account("dealer")),
        "venues": list(venue_times(past, read, after)),
        "fails": list(fails(past, read, after)),
        "failing": list(fails(past, read)),
        "exposure": list(exposures(read)),
    }


def test_each_trade_is_in_the_feed_of_the_day_on_which_its_first_piece_settled(kept: TradingDays) -> None:
    with closing(Past.beside(kept.directory)) as past:
        found = reports(past, kept.ends[5], kept.ends[6])
    assert sorted((each.reference, each.quantity) for each in found["feed"]) == [
        ("", 3), ("5-LATE", 10), ("5-PAIR", 10), ("6-BLOCK", 10), ("6-PARTS", 10), ("6-PLAIN/1", 10), ("6-SPLIT", 10),
    ]  # fmt: skip
    assert found["newest first"] == found["feed"][::-1]
    sides = {(each.reference, each.seller, each.buyer) for each in found["of the central counterparty"]}
    assert sides == {("6-SPLIT", "alice", "dealer"), (f"{6 - HELD_DAYS}-SPLIT", "dealer", "bob")}
    ended = {(each.reference, each.status) for each in found["fails"] if each.status != "failing"}
    assert ended >= {("5-LATE", "settled"), ("5-GONE", "cancelled")}


@pytest.mark.parametrize("reader", ["csdc", "carol", "dealer"])
def test_reports_are_the_same_with_retention(kept: TradingDays, retired: TradingDays, reader: str) -> None:
    assert len(list(retired.world.books.rows(InstructionRow))) < len(list(kept.world.books.rows(InstructionRow))) / 2
    with closing(Past.beside(kept.directory)) as one, closing(Past.beside(retired.directory)) as other:
        for after, last in ((0, kept.world.height), (kept.ends[7], kept.ends[8]), (kept.ends[3] + 2, kept.ends[9] + 5)):
            found = reports(one, after, last, reader)
            assert found == reports(other, after, last, reader)
            assert found["feed"]
    if reader == "carol":
        assert {each.reference.partition("-")[2] for each in found["feed"]} == {"LATE"}


def test_a_pruned_index_gives_the_same_reports_for_the_days_that_it_has(
    kept: TradingDays, retired: TradingDays, tmp_path: Path
) -> None:
    node, after = shutil.copytree(retired.directory, tmp_path / "node"), kept.ends[8]
    with closing(Index(node / INDEX_FOLDER, retired.world.spec.network_id)) as index:
        while index.base < kept.ends[7]:
            index.prune(kept.ends[7])
    with closing(Past.beside(kept.directory)) as one, closing(Past.beside(node)) as other:
        assert reports(one, after, kept.ends[-1]) == reports(other, after, kept.ends[-1])


@pytest.mark.parametrize("filters", [{}, {"party": account("carol")}, {"key": key("carol").public_key}])
def test_exports_keep_retired_records_and_show_no_retirement(
    kept: TradingDays, retired: TradingDays, filters: dict
) -> None:
    assert len(list(retired.world.books.rows(OrderRow))) < 3

    def rows(days: TradingDays, table: str) -> Counter[tuple]:
        with closing(Past.beside(days.directory)) as past:
            source = Source(past, Selection(0, days.world.height, **filters))
            return Counter(row[:-2] for row in TABLES[table].rows(source))  # Without the network's identifier.

    for table in ("instructions", "legs", "latest_instructions", "orders", "holdings"):
        found = rows(retired, table)
        assert found == rows(kept, table), table
        assert found or (filters and table == "orders")


class Counting(IndexReader):
    """Counts the rows and lists of events that it hands out."""

    count = 0

    def row(self, *arguments: Any) -> bytes | None:
        self.count += 1
        return super().row(*arguments)

    def rows(self, *arguments: Any) -> list[tuple[bytes, bytes]]:
        found = super().rows(*arguments)
        self.count += len(found)
        return found

    def rows_at(self, table: int, keys: Any, height: int) -> dict[bytes, bytes]:
        self.count += len(keys)
        return super().rows_at(table, keys, height)

    def status_events(self, *arguments: Any) -> Iterator[Any]:
        for found in super().status_events(*arguments):
            self.count += 1
            yield found

    def entries_between(self, *arguments: Any) -> Iterator[Any]:
        for found in super().entries_between(*arguments):
            self.count += 1
            yield found


def rows_read(days: TradingDays, report: Callable[[Past], object]) -> int:
    with (
        closing(Past.beside(days.directory)) as past,
        closing(Counting(days.directory / INDEX_FOLDER, past.genesis.network_id)) as index,
    ):
        report(Past(past.genesis, key("csdc").public_key, past.finals, index))
    return index.count


def test_a_late_day_costs_as_much_as_an_early_one(retired: TradingDays) -> None:
    early, late = (
        rows_read(retired, lambda past, day=day: reports(past, *retired.ends[day : day + 2])) for day in (6, DAYS - 2)
    )
    assert 0 < late <= 1.1 * early


def test_the_newest_page_of_the_feed_does_not_read_history(kept: TradingDays) -> None:
    def page(past: Past, day: int) -> None:
        read = reading_at(past, kept.ends[day], past.reader(key("csdc").public_key))
        assert len(list(islice(trades(past, read, newest_first=True), 5))) == 5

    early, late = (rows_read(kept, partial(page, day=day)) for day in (6, DAYS - 1))
    assert 0 < late <= 1.1 * early
