"""The only validator of the benchmark's network: a real node on a real store, without sockets and with its own clock.

The node checks signatures, makes batches and blocks, votes, and decides when scheduled tasks need a block. This shell
obeys its effects, and moves the clock from one timer to the next.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.engine.directory.config import (
    NEVER_VOTED_FILE,
    SNAPSHOTS_FOLDER,
    load_config,
    load_genesis,
    load_keypair,
)
from p2pledger.engine.ledger import state_size
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.engine.ledger.tables import Holding
from p2pledger.engine.node.effects import Compute, Halt, Log, Persist, ReportAdmission
from p2pledger.engine.node.node import Node
from p2pledger.engine.node.outbox import NodeEffect
from p2pledger.engine.server.store.retention import RetainingArchive
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.lab.bench.year.books import Position
from p2pledger.lab.bench.year.timing import Timed
from p2pledger.lab.bench.year.views import ViewInputs, time_views
from p2pledger.lab.bench.year.worker import memory_bytes
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.reasons import Reason

_RECORDS_PER_COMMIT: Final = 1_000
_FINAL_WITHIN_MS: Final = 60_000
"""The time limit for finality, by the node's clock."""


@dataclass(slots=True)
class Work:
    """The node's work since it was last asked. All times are processor time."""

    block_s: list[float] = field(default_factory=list)
    store_s: float = 0.0
    total_s: float = 0.0
    entered_in_python: int = 0
    """The number of instructions entered by the Python rules."""
    settled_in_bulk: int = 0
    """The number of trades settled by the bulk path."""
    settlement_height: int = 0
    most_settled: int = 0
    """The most trades that one block settled in bulk. ``settlement_height`` is the first such block."""


class Validator:
    """The benchmark's validator, which runs in a ``Worker``.

    Any refusal or logged error ends the run with ``run_failed``.
    """

    def __init__(self, directory: Path) -> None:
        genesis, keypair, name = load_genesis(directory), load_keypair(directory), load_config(directory).name
        self._spec = Chainspec.of(genesis)
        self._store = Store.open(
            directory, network_id=genesis.network_id, node_key=keypair.public_key, name=name, fresh=True
        )
        (directory / NEVER_VOTED_FILE).unlink()
        self._snapshots = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        self._archive = RetainingArchive(self._store, self._snapshots)
        self._node = Node(genesis, keypair, archive=self._archive)
        self._now_ms = genesis.time_ms
        self._records: list[Record] = []
        self._submitted: Sequence[bytes] = ()
        self._work, self._asked_s = Work(), time.process_time()
        self._execute_request(self._node.start(self._now_ms))

    def close(self) -> None:
        self._store.close()

    def advance(self, time_ms: int) -> int:
        """Run everything that is due up to this time, and return the final height."""
        while (timer_ms := self._node.next_timer_ms) is not None and timer_ms <= time_ms:
            self._tick(timer_ms)
        self._tick(time_ms)
        return self._node.final_height

    def submit(self, transactions: Sequence[bytes]) -> None:
        """Submit transactions, and return when all are final."""
        node, self._submitted = self._node, transactions
        wanted, deadline_ms = node.transactions_final + len(transactions), self._now_ms + _FINAL_WITHIN_MS
        self._execute_request(node.submit(1, 1, tuple(transactions), self._now_ms))
        while node.transactions_final < wanted:
            if (timer_ms := node.next_timer_ms) is None or timer_ms > deadline_ms:
                raise _failed("transactions did not become final")
            self._tick(timer_ms)
        self._submitted = ()

    def take_work(self) -> Work:
        """Store all records, and return the work since the last call."""
        self._commit()
        work, self._work = self._work, Work()
        work.total_s, self._asked_s = time.process_time() - self._asked_s, time.process_time()
        return work

    def _tick(self, time_ms: int) -> None:
        self._now_ms = max(self._now_ms + 1, time_ms)
        self._execute_request(self._node.tick(self._now_ms))

    def _execute_request(self, effects: Iterable[NodeEffect]) -> None:
        queue = deque(effects)
        while queue or (queue := deque(self._node.make_progress(self._now_ms))):
            match queue.popleft():
                case Persist(records):
                    self._archive.add_pending(records)
                    self._records += records
                case Compute(job, run):
                    began_s = time.thread_time()
                    result = run()
                    if isinstance(result, Outcome):
                        self._executed(result, time.thread_time() - began_s)
                    queue += self._node.on_computed(job, result, self._now_ms)
                case ReportAdmission(codes=codes) if any(codes):
                    raise _failed(f"the node refused a transaction: {Reason(max(codes)).name.lower()}")
                case Halt(sentence=sentence):
                    raise _failed(sentence)
                case Log("error", event, fields):
                    raise _failed(f"the node logged {event}: {dict(fields)}")
        if len(self._records) >= _RECORDS_PER_COMMIT:
            self._commit()

    def _executed(self, outcome: Outcome, took_s: float) -> None:
        work = self._work
        work.block_s.append(took_s)
        runs = (each for each in outcome.due.told if isinstance(each, MovedInBulk) and each.data)
        # The core also runs the auctions of order books, which move escrowed units.
        settled = sum(run.count() for run in runs if next(iter(run)).source_spot.bucket is not Bucket.ESCROWED)
        work.settled_in_bulk += settled
        if settled > work.most_settled:
            work.settlement_height, work.most_settled = self._node.final_height + 1, settled
        in_python = {outcome.receipt(index).id for index in outcome.told}
        refused = {receipt.id: receipt for receipt in outcome.receipts() if receipt.code}
        for data in self._submitted if in_python or refused else ():
            signed = SignedTransaction.decode(data)
            operations = signed.transaction.operations
            if receipt := refused.get(signed.id):
                name = type(operations[min(receipt.operation, len(operations) - 1)]).__name__
                raise _failed(f"the ledger refused {name}: {Reason(receipt.code).name.lower()}")
            if signed.id in in_python:
                work.entered_in_python += sum(type(each) is Instruct for each in operations)

    def _commit(self) -> None:
        began_s = time.thread_time()
        self._store.commit(self._records)
        self._archive.mark_durable(self._records)
        self._records = []
        self._work.store_s += time.thread_time() - began_s

    def memory(self) -> tuple[int, int]:
        """Return the process's current and peak resident memory, in bytes."""
        return memory_bytes(), memory_bytes(peak=True)

    def tree_bytes(self) -> int:
        """Return the memory that the final state needs, computed from its keys, values and tree nodes."""
        return state_size.memory_bytes(self._node.final_version)

    def holdings(self) -> dict[Position, tuple[int, int]]:
        found = Books(self._node.final_version).rows(Holding)
        return {(key[16:], key[:16]): (row.total, row.locked) for key, row in found}

    def tables(self) -> dict[str, tuple[int, int]]:
        """Return each table's rows and its bytes of keys and values.

        Tables with several kinds of rows are split by kind.
        """
        return {
            table.name.lower() + ("" if kind is None else f" {kind}"): (rows, size_bytes)
            for table, kind, rows, size_bytes in state_size.table_sizes(self._node.final_version)
            if rows
        }

    def write_snapshot(self) -> int:
        """Write a snapshot, and return its size in bytes."""
        block, version = self._node.final_block, self._node.final_version
        return self._snapshots.write(block.height, block.id, version.root(), export_chunks(version)).stat().st_size

    def time_views(self, inputs: ViewInputs, earlier: tuple[Path, ViewInputs] | None = None) -> dict[str, list[Timed]]:
        """Time the views on the final state.

        With ``earlier``, time them first on that directory's newest snapshot, in alternating runs.
        """
        states = [(self._node.final_version, self._node.final_block, inputs)]
        if earlier is not None:
            states.insert(0, (*self._state_in(earlier[0]), earlier[1]))
        return time_views([(version, self._place(block), requested) for version, block, requested in states])

    def _state_in(self, directory: Path) -> tuple[core.Version, Block]:
        snapshots = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=self._spec.network_id)
        snapshot = snapshots.check(snapshots.paths()[0])
        block = Block.decode(self._archive.final_block(snapshot.height) or b"")
        return import_chunks(snapshot.rows(), root=snapshot.state_root), block

    def _place(self, block: Block) -> BlockContext:
        return BlockContext(block.height, block.header.time_ms, self._spec, block.header.protocol_version)


def _failed(why: str) -> P2PLedgerError:
    return P2PLedgerError("the run failed", why=why, code="run_failed")
