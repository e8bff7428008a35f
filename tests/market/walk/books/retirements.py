"""Retention changes no outcome, and a retired record is not made again.

A *twin* executes the same blocks without retention. It must accept the same transactions, and have the same holdings
and obligations after each block. It is given up when a salt is used again after the duplicate window, as is allowed,
and when a backlog ends a block at another task, because tasks that read finished rows cost the twin more.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from unittest.mock import patch

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation, Step
from p2pledger.market.features.governance.parameters import change_parameters
from p2pledger.market.features.governance.rows import ProposalRow
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.governance import Decree, Propose
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.repos import OpenRepo
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.schema.schemas import Operation
from tests.market.features.retention.lifetimes import RETIRING, kind_of
from tests.market.market_world import DAY_MS

_RECORDED = (
    Instruct
    | PayAcross
    | Cross
    | OpenEscrow
    | Order
    | AgreeContract
    | AnnounceAction
    | AnnounceReorganisation
    | CallVote
    | OpenRepo
)
_OF_RETENTION = Reason.RETIRED, Reason.BEFORE_WINDOW, Reason.IDENTIFIER_USED
_COMPARED = Table.HOLDINGS, Table.LOCKS, Table.ENCUMBRANCES, Table.OBLIGATIONS, Table.BENEFICIARIES


@dataclass
class Retirements:
    """``retired`` has the operation that made each retired record, and the last day of its duplicate window."""

    counts: Counter[str]
    twin: core.Version | None
    made: dict[bytes, Operation] = field(default_factory=dict)
    retired: dict[bytes, tuple[Operation, int]] = field(default_factory=dict)

    def findings(
        self,
        before: core.Version,
        outcome: Outcome,
        transactions: Sequence[Sequence[Operation]],
        batches: Sequence[core.Columns],
        at: Header,
        spec: Chainspec,
    ) -> Iterator[str]:
        """Enter a block whose batches have one transaction each."""
        today = at.time_ms // DAY_MS
        window, after = (parameters_in_force(each).duplicate_window_days for each in (before, outcome.version))
        for leaf in outcome.due.swept.retired:
            self._note(leaf, today + window)
        if 0 < after < window:  # A shorter window applies to the records that have retired, too.
            self.retired = {key: (made, last_day + after - window) for key, (made, last_day) in self.retired.items()}
        succeeded = [each for at, listed in enumerate(transactions) if outcome.receipt(at).succeeded for each in listed]
        for operation in succeeded:
            if not isinstance(operation, _RECORDED | Propose | Decree):
                continue
            if operation.id in self.retired:
                first, last_day = self.retired.pop(operation.id)
                if today <= last_day or (operation == first and isinstance(operation, Instruct | OpenEscrow)):
                    yield f"a retired record was made again: {operation}"
                self.twin = None
            self.made[operation.id] = operation
        if self.twin is not None:
            yield from self._compare(before, outcome, batches, at, spec)

    def _note(self, leaf: bytes, last_day: int) -> None:
        table = Table(leaf[0])
        key, value = leaf[1 : 1 + table.key_width], leaf[1 + table.key_width :]
        kind = kind_of(table, key)
        if kind in RETIRING:
            self.counts[f"retired: {kind.__name__}"] += 1
            identifier = key[1:33] if issubclass(kind, PartRow) else key
            identifier = ProposalRow.decode(value).line.id if kind is ProposalRow else identifier
            if table is not Table.FAILS and identifier in self.made:
                self.retired[identifier] = self.made.pop(identifier), last_day

    def _compare(
        self, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns], at: Header, spec: Chainspec
    ) -> Iterator[str]:
        receipts = [(outcome.receipt(index), batch) for index, batch in enumerate(batches)]
        kept = [
            (receipt, batch)
            for receipt, batch in receipts
            if receipt.succeeded or (receipt.reason not in _OF_RETENTION and receipt.operation != WHOLE_TRANSACTION)
        ]
        if parameters_in_force(self.twin).retention_days:
            with self.twin.branch() as branch:
                books, place = Books(branch), BlockContext(at.height, at.time_ms, spec, at.protocol_version)
                change_parameters(books, place, {"retention_days": 0, "duplicate_window_days": 0})
                books.post(branch)
                self.twin = branch.commit()
        twin, other = self.twin, execute_block(self.twin, [batch for _, batch in kept], header=at, spec=spec)
        self.twin = other.version
        is_spent = max(outcome.due.cost, other.due.cost) >= parameters_in_force(outcome.version).due_per_block
        if is_spent and (
            _progress(outcome.version) != _progress(other.version)
            or (outcome.due.cost != other.due.cost and _stops_earlier(twin, before, at, spec))
        ):
            self.twin = None
            return
        self.counts["blocks that a twin without retention repeated"] += 1
        for index, (receipt, _) in enumerate(kept):
            if receipt.succeeded != other.receipt(index).succeeded:
                yield f"with retention {receipt.reason.title}, and without it {other.receipt(index).reason.title}"
        for table in _COMPARED:
            if other.version.table_root(table) != outcome.version.table_root(table):
                yield f"{table.name} differs from that of the twin without retention"


def _progress(version: core.Version) -> tuple:
    """Return the next task, and how far each unfinished reorganisation has come."""
    unfinished = [row for _, row in Books(version).rows(Reorganisation) if row.step is not Step.ENDED]
    return version.scan(Table.DUE, limit=1), unfinished


def _stops_earlier(twin: core.Version, version: core.Version, at: Header, spec: Chainspec) -> bool:
    """Return whether the twin runs only the first of the ledger's tasks. A paged task keeps its key in the queue."""
    fewer, more = (_tasks_run(each, at, spec) for each in (twin, version))
    return len(fewer) < len(more) and more[: len(fewer)] == fewer


def _tasks_run(version: core.Version, at: Header, spec: Chainspec) -> list[tuple]:
    ran, handlers = [], HANDLERS

    def run(kind, books, place, reference):
        ran.append((kind, reference))
        return handlers[kind](books, place, reference)

    with patch.object(agenda, "HANDLERS", {kind: partial(run, kind) for kind in handlers}):
        execute_block(version, [], header=at, spec=spec)
    return ran
