"""The index of the benchmark's node, and the daily reports that read it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Final

from p2pledger.engine.directory.config import INDEX_FOLDER, load_config, load_genesis, load_keypair
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.lab.bench.year.timing import Timed, best_ms
from p2pledger.lab.bench.year.worker import memory_bytes
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.past import Past
from p2pledger.market.index.store import Index
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.oversight.reports.fails import fails
from p2pledger.oversight.reports.period import period_of, reading_at
from p2pledger.oversight.reports.trades import trades
from p2pledger.oversight.reports.transaction_report import transaction_report
from p2pledger.oversight.reports.venues import venue_times

REPORTS: Final[Mapping[str, Callable[[Past, Reading, int, bytes], Iterable[object]]]] = {
    "feed": lambda past, read, after, party: trades(past, read, after),
    "venues": lambda past, read, after, party: venue_times(past, read, after),
    "fails": lambda past, read, after, party: fails(past, read, after),
    "exposure": lambda past, read, after, party: exposures(read),
    "transactions": lambda past, read, after, party: transaction_report(
        read, trades(past, read, after, party=party), party=party, mics={}
    ),
}
"""The commands of ``p2pledger report``, as functions of the period and one firm."""


class Indexer:
    """Maintains the index and times the reports. It runs in a ``Worker``."""

    def __init__(self, directory: Path) -> None:
        genesis = load_genesis(directory)
        self._finals = FinalBlockReader(directory, genesis.network_id, load_keypair(directory).public_key)
        self._index = Index(directory / INDEX_FOLDER, genesis.network_id)
        self._follower = Follower(load_config(directory), genesis, self._finals, self._index)

    def close(self) -> None:
        self._index.close()
        self._finals.close()

    def catch_up(self) -> tuple[float, int]:
        """Index all final blocks. Return the processor time in seconds, and the resident bytes afterwards."""
        began_s = time.process_time()
        while self._follower.behind:
            self._follower.advance()
        return time.process_time() - began_s, memory_bytes()

    def time_reports(self, days: Sequence[tuple[Path, str]], party: bytes) -> dict[str, list[Timed]]:
        """Time each report on each (node directory, date) in ``days``. Return the timings by report name."""
        with ExitStack() as stack:
            pasts = [(stack.enter_context(closing(Past.beside(directory))), day) for directory, day in days]
            found = {}
            for name in REPORTS:
                lines: dict[Past, int] = {}
                times_ms = best_ms([partial(_report, name, past, day, party, lines) for past, day in pasts])
                found[name] = [Timed(cpu_ms, count) for cpu_ms, count in zip(times_ms, lines.values(), strict=True)]
            return found


def _report(name: str, past: Past, day: str, party: bytes, lines: dict[Past, int]) -> None:
    after, height = period_of(past, day, day)
    lines[past] = sum(1 for _ in REPORTS[name](past, reading_at(past, height, past.reader()), after, party))
