"""The targets for reading a large market, as rows of ``bench_reading.py targets``."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median
from typing import Final, NamedTuple
from urllib.parse import quote

from against_release import source_of
from reading_market import BROKERS, CASH, INVESTOR, TRADES_EACH
from reading_questions import EXPLORER_PAGES, FIRST_DAY, SAMPLES
from reading_release import export_s_per_trade
from reading_timer import Answer, RunningMarket, time_text

from p2pledger import sync
from p2pledger.cluster.index_folder import folder_of

_RELEASE: Final = "fe8463c5"
"""The commit of release 0.7.0."""
_MAX_MIB: Final = 2_048
_CONNECTIONS: Final = 6
"""A browser's connections to one server."""
_STATEMENT: Final = f"parties/{quote(INVESTOR)}/statement?first={FIRST_DAY}"
_TRADES: Final = f"trades?party={quote(INVESTOR)}"
_READER: Final = """
import itertools, sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print("started", flush=True)
for url in itertools.cycle(sys.argv[1:]):
    with opener.open(url) as response:
        response.read()
"""


class Row(NamedTuple):
    title: str
    answer: Answer
    target_s: float
    basis: str = ""

    @property
    def is_met(self) -> bool:
        return not self.answer.refusal and self.answer.seconds <= self.target_s and self.answer.peak_mib < _MAX_MIB


def _median_of(run: Callable[[], Answer], count: int = 3) -> Answer:
    return sorted((run() for _ in range(count)), key=lambda each: each.seconds)[count // 2]


def _time(call: Callable[[], object]) -> Answer:
    began_s = time.perf_counter()
    call()
    return Answer(time.perf_counter() - began_s, 0)


def _tables(market: RunningMarket, investors: int) -> Iterator[Row]:
    released_s = export_s_per_trade(source_of(_RELEASE), market.directory.parent)
    query, target_s = SAMPLES["query"], 0.15 * released_s * TRADES_EACH * investors
    sql = partial(market.run, "report", "sql", query, "--seconds", "3600")
    export = partial(market.run, "report", "export", "trades", "--out", "export")
    for title, run in ("an export of all trades", export), ("the first SQL sum over all trades", sql):
        shutil.rmtree(folder_of(market.directory, "") / "index" / "cache", ignore_errors=True)
        answer = run()
        yield Row(title, answer, target_s, f"0.15 x 0.7.0's {released_s * 1e6:.0f} us; {answer.peak_mib:,.0f} MiB")
    plain = query.replace("from trades", "from 'export/trades/*.parquet'")
    duckdb = _median_of(
        lambda: market.run_process(sys.executable, "-c", f"import duckdb; duckdb.sql({plain!r}).fetchall()")
    )
    start = _median_of(lambda: market.run("report", "sql", "select 1"))
    basis = f"2 x DuckDB's {time_text(duckdb.seconds)}, and a start of {time_text(start.seconds)}"
    yield Row("that sum, repeated", _median_of(sql), 2 * duckdb.seconds + start.seconds, basis)


def _one_investor(market: RunningMarket, investors: int) -> Iterator[Row]:
    statement_s = market.get(_STATEMENT, repeat=9).seconds
    for title, address in ("one investor's trades", _TRADES), ("an empty list of exceptions", "exceptions"):
        yield Row(title, market.get(address, repeat=9), 3 * statement_s, "3 x its statement, by HTTP")
    statement_s = _median_of(lambda: market.run("statement", INVESTOR, "--from", FIRST_DAY)).seconds
    trail = _median_of(lambda: market.run("audit", "trail", INVESTOR))
    yield Row("one investor's audit trail", trail, 5 * statement_s, "5 x its statement, by command")


def _explorer(market: RunningMarket, investors: int) -> Iterator[Row]:
    with ThreadPoolExecutor(_CONNECTIONS) as pool:
        for page, addresses in EXPLORER_PAGES.items():
            began_s = time.perf_counter()
            answers = list(pool.map(market.get, addresses))
            seconds, slowest = time.perf_counter() - began_s, max(answers, key=lambda each: each.seconds)
            # The page of reports answers this refusal by asking for a narrower question.
            expected = ("", "too_many_rows") if page == "reports" else ("",)
            refusal = next((each.refusal for each in answers if each.refusal not in expected), "")
            yield Row(f"explorer: {page}", Answer(seconds, 0, refusal), 1.0, f"/{addresses[answers.index(slowest)]}")


def _past(market: RunningMarket, investors: int) -> Iterator[Row]:
    with sync.connect(market.directory, member=BROKERS[0]) as ledger:
        now, then = (partial(ledger.holdings, BROKERS[0], **at) for at in ({}, {"at": int(SAMPLES["height"])}))
        present, past = (_median_of(partial(_time, call), 101) for call in (now, then))
    yield Row("holdings(at=)", past, 2 * present.seconds, "2 x without at=")


def _settlement(market: RunningMarket, investors: int) -> Iterator[Row]:
    """Compare the median latency of payments, alone and beside a reader that never pauses, in alternating rounds.

    The reader has a process of its own. A thread would delay the paying client through their interpreter's lock.
    """
    alone, beside = list[float](), list[float]()
    addresses = _TRADES, "exceptions", "trades?limit=50", "reports/fails"
    reader = sys.executable, "-c", _READER, *(f"{market.url}/api/v1/{each}" for each in addresses)
    with sync.connect(market.directory, member=BROKERS[0]) as ledger:

        def pay() -> list[float]:
            return [_time(lambda: ledger.transfer(*BROKERS[:2], CASH, "0.01").check()).seconds for _ in range(100)]

        for _ in range(3):
            alone += pay()
            with subprocess.Popen(reader, stdout=subprocess.PIPE) as process:
                try:
                    process.stdout.readline()
                    beside += pay()
                    if process.poll() is not None:
                        sys.exit("the reader has failed")
                finally:
                    process.terminate()
    yield Row("a payment beside these queries", Answer(median(beside), 0), 1.1 * median(alone), "1.1 x without them")


GROUPS: Final = {
    "tables": _tables,
    "investor": _one_investor,
    "explorer": _explorer,
    "past": _past,
    "settlement": _settlement,
}


def print_targets(market: RunningMarket, investors: int, only: str) -> bool:
    """Print the rows of the groups whose names match ``only``, and return whether all meet their targets."""
    print(f"{investors:,} investors, {TRADES_EACH * investors:,} trades\n{'':38}{'time':>9}{'target':>9}")
    is_met = True
    for row in (row for name, rows in GROUPS.items() if re.search(only, name) for row in rows(market, investors)):
        figures = f"{time_text(row.answer.seconds):>9}{time_text(row.target_s):>9}"
        print(
            f"{row.title:38}{figures}  {'met' if row.is_met else 'MISSED':8}{row.answer.refusal or row.basis}",
            flush=True,
        )
        is_met &= row.is_met
    return is_met
