"""Runs the business days of ``bench year``. As each day closes, its figures are stored in the result folder.

Three processes take turns: this one generates and signs, one is the validator, and one keeps the index. The folder
``ledger`` of the results is a cluster's directory, which all commands can open afterwards.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Mapping
from contextlib import ExitStack, closing
from dataclasses import asdict, replace
from heapq import merge
from itertools import chain
from operator import itemgetter
from pathlib import Path
from statistics import median
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import Consortium, node_directory
from p2pledger.engine.directory.config import INDEX_FOLDER, SNAPSHOTS_FOLDER, ServerConfig, write_config
from p2pledger.engine.server.disk_usage import bytes_on_disk
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.year.business import BONDS, BROKERS, GROSS, MONEY, NETTED, VENUE, Business, consortium_of
from p2pledger.lab.bench.year.checks import check_first_trade
from p2pledger.lab.bench.year.indexer import Indexer
from p2pledger.lab.bench.year.nodes import copy_node, time_restarts
from p2pledger.lab.bench.year.plan import Plan
from p2pledger.lab.bench.year.services import FeatureWorkload
from p2pledger.lab.bench.year.summary import rows_of, summary_of
from p2pledger.lab.bench.year.timing import Timed
from p2pledger.lab.bench.year.validator import Validator
from p2pledger.lab.bench.year.views import ViewInputs
from p2pledger.lab.bench.year.worker import Worker, memory_bytes
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.names import asset_text, genesis_account_id
from p2pledger.primitives.text.dates import day_text

_MIB: Final = 2**20
_PAGE: Final = 100


def measure_year(plan: Plan, folder: Path, progress: Progress) -> Results:
    """Play all days, and return the results.

    Raises InvalidInput or BadConfiguration before anything is written, and ``run_failed`` if a day goes wrong.
    """
    plan.check(folder)
    consortium = consortium_of(plan)
    folder.mkdir(parents=True, exist_ok=True)
    kept = f"for {_days_text(plan.retention_days)}" if plan.retention_days else "for ever"
    note = f"{_days_text(plan.days)} of {plan.trades:,} trades on one validator; finished records stay {kept}"
    results = Results.create(folder, "year", asdict(plan), describe_machine(folder), note)
    days: list[dict[str, Any]] = []
    with ExitStack() as stack:
        year = _Year(plan, consortium, folder, stack, progress)
        for day in range(1, plan.days + 1):
            days.append(year.play(day))
            results.add_run(days[-1])
            results.keep(rows_of(days))
        results.summary = summary_of(plan, days, year.compare())
        results.save()
    scratch, has_retired = folder / "new-node", 0 < plan.retention_days < plan.days
    checks = trio.run(check_first_trade, year.directory, scratch, consortium, year.business, progress, has_retired)
    rows = rows_of(days)
    rows[-1]["correct"] = all(check["correct"] for check in checks)
    results.finish(rows, {**results.summary, "checks": checks})
    return results


def _days_text(days: int) -> str:
    return f"{days} business day{'' if days == 1 else 's'}"


class _Year:
    def __init__(self, plan: Plan, consortium: Consortium, folder: Path, stack: ExitStack, progress: Progress) -> None:
        self._plan, self._consortium, self._folder, self._progress = plan, consortium, folder, progress
        consortium.save(folder / "ledger")
        [name] = consortium.validators
        self.directory = node_directory(folder / "ledger", name)
        write_config(ServerConfig(self.directory, name, index=plan.index))
        for day in (plan.compared_day, plan.days):
            stack.callback(shutil.rmtree, self._copy_of(day), ignore_errors=True)
        self.business = Business(plan, consortium)
        self._services = FeatureWorkload(self.business, consortium.genesis)
        self._questions: dict[int, ViewInputs] = {}
        self._validator = stack.enter_context(closing(Worker(Validator, self.directory)))
        for step, orders in enumerate(chain(self.business.opening(), self._services.opening())):
            height = self._validator.call(Validator.advance, self.business.time_ms(1, 1 + step / 2))
            self._validator.call(Validator.submit, self.business.sign(orders, height))
        self._validator.call(Validator.take_work)
        self._indexer = stack.enter_context(closing(Worker(Indexer, self.directory))) if plan.index else None
        if self._indexer:
            self._indexer.call(Indexer.catch_up)
        self._began_s = time.monotonic()

    def _copy_of(self, day: int) -> Path:
        return self._folder / f"day-{day}"

    def play(self, day: int) -> dict[str, Any]:
        """Play a day, check the holdings at its close, and return its figures."""
        plan, business, validator = self._plan, self.business, self._validator
        elapsed_s = time.monotonic() - self._began_s
        left_s = elapsed_s / (day - 1) * (plan.days - day + 1) if day > 1 else 0
        left = f", about {left_s / 60:,.0f} min left" if left_s >= 60 else ""
        self._progress.echo(f"day {day} of {plan.days}{left}")
        self._progress.show(day - 1, plan.days, (day - 1) * plan.trades)
        validator.call(Validator.take_work)  # Measuring the day before is not this day's work.
        began_s, instructions = time.process_time(), 0
        for time_ms, orders in merge(business.rounds(day), self._services.rounds(day), key=itemgetter(0)):
            height = validator.call(Validator.advance, time_ms)
            validator.call(Validator.submit, business.sign(orders, height))
            instructions += sum(len(some) for some in orders.values() if some and type(some[0]) is Instruct)
        height = validator.call(Validator.advance, business.time_ms(day, 23))
        work = validator.call(Validator.take_work)
        business.close(day)
        generate_s = time.process_time() - began_s
        self._check_holdings(day)

        index_s, index_bytes = self._indexer.call(Indexer.catch_up) if self._indexer else (0.0, 0)
        resident_bytes, _ = validator.call(Validator.memory)
        tables, execute_s = validator.call(Validator.tables), sum(work.block_s)
        measured = self._measure(day, work.settlement_height) if plan.is_measured(day) else {}
        disk = bytes_on_disk(self.directory)
        index_disk, snapshots_disk = disk.pop(INDEX_FOLDER, 0), disk.pop(SNAPSHOTS_FOLDER, 0)
        return {
            "day": day,
            "date": day_text(business.date_of(day)),
            "height": height,
            "validator_mib": resident_bytes / _MIB,
            "validator_peak_mib": validator.call(Validator.memory)[1] / _MIB,
            "index_mib": index_bytes / _MIB,
            "generator_mib": memory_bytes() / _MIB,
            "state_rows": sum(count for count, _ in tables.values()),
            "state_mib": validator.call(Validator.tree_bytes) / _MIB,
            "tables": tables,
            "store_disk_mib": sum(disk.values()) / _MIB,
            "index_disk_mib": index_disk / _MIB,
            "snapshots_disk_mib": snapshots_disk / _MIB,
            "blocks": len(work.block_s),
            "block_median_ms": 1_000 * median(work.block_s),
            "block_longest_ms": 1_000 * max(work.block_s),
            "stages_s": {
                "generate": generate_s,
                "check and order": work.total_s - execute_s - work.store_s,
                "execute": execute_s,
                "store": work.store_s,
                "index": index_s,
            },
            "entered_in_bulk_share": 1 - work.entered_in_python / instructions,
            "settled_in_bulk_share": work.settled_in_bulk / business.all_due.pop(day),
            "gross_in_bulk_share": work.settled_in_bulk / business.gross_due.pop(day),
            **measured,
        }

    def _check_holdings(self, day: int) -> None:
        if wrong := self.business.books.differences(self._validator.call(Validator.holdings)):
            (account, asset), sentence = wrong[0]
            raise P2PLedgerError(
                f"at the close of day {day}, {len(wrong)} holdings differ from the benchmark's books",
                why=f"{self._consortium.name_of(account)} holds {sentence} of {asset_text(asset)}",
                code="run_failed",
            )

    def _measure(self, day: int, height: int) -> dict[str, Any]:
        self._progress.echo(f"day {day} of {self._plan.days}: snapshot, views, reports and restart")
        began_s = time.monotonic()
        snapshot_bytes = self._validator.call(Validator.write_snapshot)
        snapshot_s = time.monotonic() - began_s
        self._questions[day] = self._question(day, height)
        views = self._validator.call(Validator.time_views, self._questions[day])
        reports = self._time_reports({day: self.directory})
        copy, is_compared = self._copy_of(day), day == self._plan.compared_day
        try:
            copy_node(self.directory, copy, with_index=is_compared and self._plan.index)
            [(restart_s, restart_cpu_s)] = trio.run(time_restarts, [copy], 1)
        finally:
            if day not in (self._plan.compared_day, self._plan.days):
                shutil.rmtree(copy, ignore_errors=True)
        return {
            "snapshot_mib": snapshot_bytes / _MIB,
            "snapshot_s": snapshot_s,
            "restart_s": restart_s,
            "restart_cpu_s": restart_cpu_s,
            "views": {name: asdict(timed) for name, [timed] in views.items()},
            "reports": {name: asdict(timed) for name, [timed] in reports.items()},
        }

    def _question(self, day: int, height: int) -> ViewInputs:
        """Return the arguments for querying the views: a broker, a trade and a repo of the day, and a block height."""
        trade = self.business.last_trade
        assert trade is not None
        party = genesis_account_id(trade.seller)
        transfer = Transfer(party, genesis_account_id(trade.buyer), MONEY, 1)
        new_side = replace(trade.sale, reference="", own_reference="unsent")
        values: dict[str, Value] = {
            **dict.fromkeys(("party", "subject", "reader", "account", "member", "who", "by"), party),
            "venue": genesis_account_id(VENUE),
            "asset": BONDS[day % len(BONDS)],
            "calendar": GROSS,
            "market": NETTED,
            "instruction": trade.sale.id,
            **dict.fromkeys(("instructions", "records"), (trade.sale.id,)),
            **dict.fromkeys(("accounts", "identifiers"), (party,)),
            "reference": trade.sale.reference,
            "repo": self.business.last_repo,
            "operation": Transfer.code,
            "operations": (encode(transfer.values()),),
            "instruction_entries.operations": (encode(replace(new_side, reference="T", own_reference="").values()),),
            "side_answers.operations": (encode(new_side.values()),),
            **dict.fromkeys(("program_simulation.operation", "program_trace.operation"), encode(transfer.values())),
            "payer": party,
            "payee": transfer.target,
            "route.source": MONEY,
            "height": height,
            "limit": _PAGE,
            "removed": 0,  # This switch travels as a number.
        }
        return ViewInputs(self._consortium.keypair(trade.seller).public_key, values, dict(self._services.questions))

    def _time_reports(self, directories: Mapping[int, Path]) -> dict[str, list[Timed]]:
        if self._indexer is None:
            return {}
        days = [(directory, day_text(self.business.date_of(day))) for day, directory in directories.items()]
        return self._indexer.call(Indexer.time_reports, days, genesis_account_id(BROKERS[0]))

    def compare(self) -> dict[str, list[Timed]]:
        """Time restarts, views and reports on an earlier day's saved copy and on the last day, in alternating runs."""
        earlier, last = self._plan.compared_day, self._plan.days
        if not earlier:
            return {}
        self._progress.echo(f"comparing day {last} with day {earlier}")
        copy = self._copy_of(earlier)
        restarts = trio.run(time_restarts, [copy, self._copy_of(last)], self._plan.runs)
        views = self._validator.call(Validator.time_views, self._questions[last], (copy, self._questions[earlier]))
        reports = self._time_reports({earlier: copy, last: self.directory})
        return {
            "restart": [Timed(1_000 * cpu_s, 0) for _, cpu_s in restarts],
            **{f"view {name}": pair for name, pair in views.items()},
            **{f"report {name}": pair for name, pair in reports.items()},
        }
