"""The securities market as the engine's application. ``engine/application.py`` documents each member."""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.engine.application import Application, Gatekeeper
from p2pledger.engine.directory.config import INDEX_FOLDER
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.catalogue import FEATURES, load_market
from p2pledger.market.conditions.wake_up_queue import next_wake_up_ms
from p2pledger.market.execution.divergence import explain_divergence
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.execution.trials import trial_mode, try_calls
from p2pledger.market.features.channels.views import log_entries, log_head
from p2pledger.market.features.confidential.legs import count_legs
from p2pledger.market.features.settlement.timing.outages import without_routine_watches
from p2pledger.market.history.feed_record import encode_record
from p2pledger.market.holdings.due import DueItem, DueKind, Parked
from p2pledger.market.index.launcher import keep_index
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.guests import GUEST_QUERIES
from p2pledger.market.reading.readers import Reader, is_closed
from p2pledger.market.serving import environment, queries, streams
from p2pledger.market.serving.contents import concerns
from p2pledger.market.serving.members import Members
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.operations import MARKET_OPERATIONS
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, WakeProgram
from p2pledger.primitives.text.dates import DAY_MS

ROW_NAMES: Final = {
    (row.table, row.kind): re.sub("(?<=.)(?=[A-Z])", "_", row.__name__.removesuffix("Row")).lower()
    for feature in FEATURES
    for row in feature.rows
    if issubclass(row, PartRow)
}
"""The name of each kind of row in a shared table, such as ``retired_ids``."""

_READING_RIGHTS: Final = (Table.CLAIMS, Table.PARTIES, Table.ACCOUNTS, Table.REGISTERS, Table.PARAMETERS, Table.DRAFTS)
"""The tables that determine whether a network is closed, and which keys belong to members, supervisors and guests."""
_TRANSACTION_US: Final = 8
_CONFIDENTIAL_LEG_US: Final = 1_500
_RUNNING_CODES: Final = CallProgram.code, DeployProgram.code, WakeProgram.code, CallApplication.code
_COUNT_PROGRAM_RUNS: Final = b"".join(struct.pack(">II", code in _RUNNING_CODES, 0) for code in range(256))
"""The charges by operation code with which ``Columns.work`` counts the runs of programs and applications."""
_POLLING: Final = frozenset({DueKind.PAYMENT_RETRY, DueKind.COLLECT_DEBTS})
"""The kinds of task that keep retrying while money is missing.

``next_milestone_ms`` ignores them: after an outage they simply run in the next block.
"""
_MAX_SCANNED: Final = 64


class _Market:
    urgent_operations = frozenset(kind.code for kind in MARKET_OPERATIONS if kind.is_urgent)
    query_kinds = queries.OWN_KINDS
    guest_queries = GUEST_QUERIES
    row_names = ROW_NAMES

    genesis_state = staticmethod(genesis_state)
    trial_mode = staticmethod(trial_mode)
    try_transactions = staticmethod(try_calls)
    find_obstacle = staticmethod(environment.find_obstacle)
    explain_other_result = staticmethod(environment.explain_other_result)
    explain_divergence = staticmethod(explain_divergence)
    next_task_ms = staticmethod(next_work_ms)
    next_wake_up_ms = staticmethod(next_wake_up_ms)
    effort = staticmethod(queries.effort)
    prepare = staticmethod(queries.prepare)
    stream_named = staticmethod(streams.stream_named)
    streams = staticmethod(streams.streams)
    log_head = staticmethod(log_head)
    log_entries = staticmethod(log_entries)
    keep_index = staticmethod(keep_index)

    def execute(
        self, parent: core.Version, batches: Sequence[core.Columns], header: Header, spec: Chainspec
    ) -> Outcome:
        return execute_block(parent, batches, header=header, spec=spec)

    def runs_programs(self, batch: core.Columns) -> bool:
        return CallProgram.exists_in(batch.rules_version) and any(batch.work(_COUNT_PROGRAM_RUNS))

    def execution_us(self, batch: core.Columns) -> int:
        return batch.count * _TRANSACTION_US + count_legs(batch) * _CONFIDENTIAL_LEG_US

    def notices_outages(self, rules_version: int) -> bool:
        return Gate.NO_FAULT_NO_PENALTY.applies(rules_version)

    def next_milestone_ms(self, state: Readable, time_ms: int, *, skips_routine: bool = False) -> int | None:
        tasks = [DueItem.of(key) for key, _ in state.scan(Table.DUE, limit=_MAX_SCANNED)]
        stops = [
            # Underfunded income is retried hourly, and a block a day is enough for it.
            max(each.time_ms, time_ms + DAY_MS) if each.kind is DueKind.PAY_HOLDERS else each.time_ms
            for each in (without_routine_watches(tasks) if skips_routine else tasks)
            if each.kind not in _POLLING
        ]
        if len(tasks) == _MAX_SCANNED:
            stops.append(tasks[-1].time_ms)
        if (wake_up_ms := next_wake_up_ms(state)) is not None:
            stops.append(wake_up_ms)
        return min(stops, default=None)

    def gatekeeper(self, genesis: Genesis, *, serves_parties: bool) -> Gatekeeper:
        return Members(genesis, serves_parties=serves_parties)

    def access_roots(self, state: core.Version) -> tuple[bytes, bytes]:
        members = state.table_root(Table.GOVERNANCE) if state.count(Table.GOVERNANCE) else b""
        return members, b"".join(map(state.table_root, _READING_RIGHTS))

    def is_closed(self, state: Readable) -> bool:
        return is_closed(Books(state))

    def access(self, state: Readable, key: bytes, session: str, node_key: bytes, genesis: Genesis) -> Reader:
        return Reader(state, key, session, node_key, genesis=genesis)

    def may_read(self, access: Reader, transaction: bytes) -> bool:
        return concerns(access, transaction)

    def has_parked_tasks(self, state: Readable) -> bool:
        return bool(state.scan(Parked.table, Parked.prefix(), limit=1))

    def index_record(
        self, block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]
    ) -> bytes:
        return encode_record(block, before, outcome, batches)

    def indexed_height(self, directory: Path, network_id: bytes) -> int:
        with closing(IndexReader(directory / INDEX_FOLDER, network_id)) as index:
            return index.height


MARKET: Final[Application[Reader]] = _Market()

load_market()  # A late import could stall a view, or mix in the files of an upgrade.
