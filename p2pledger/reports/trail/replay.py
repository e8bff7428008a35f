"""Executes a node's chain again from the genesis, and picks from each block what concerns a subject.

The index keeps old rows but not the tree above them, and a proof needs that tree. Executing again also means that a
trail does not rest on the index: each state is compared with the root in the next header.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from p2pledger import core
from p2pledger.ledger.books import Books, Written
from p2pledger.ledger.chainspec import Chainspec
from p2pledger.ledger.market.features.settlement.fees import hidden_legs
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.ledger.market.features.settlement.views import concerns
from p2pledger.ledger.market.holdings.movement import Movement
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.ledger.market.reading.readers import TABLES, Tells
from p2pledger.ledger.report import changed_rows, told
from p2pledger.ledger.tables import Table
from p2pledger.ledger.transition import Outcome, execute_block
from p2pledger.network import contents
from p2pledger.primitives.chain.blocks import Header
from p2pledger.reports.blocks import block_at
from p2pledger.reports.trail.steps import Evidence, Executed, Step, Witness, step_of
from p2pledger.reports.trail.subject import BOOKKEEPING, OF_INSTRUCTIONS, Subject
from p2pledger.server.index.past import Past
from p2pledger.storage.errors import DamagedStore

__all__ = ["Replayed", "evidence_of", "replay", "trail"]


@dataclass(frozen=True, slots=True)
class Replayed:
    """A block, the state before it, and what came of it."""

    header: Header
    batches: Sequence[core.Columns]
    before: core.Version
    outcome: Outcome


def trail(past: Past, read: Reading, subject: Subject, after: int = 0) -> Iterator[Step]:
    """The steps above height ``after``, as far as the reader may see them."""
    for block in replay(past, read.place.height, after):
        if block.header.height > after and (evidence := evidence_of(block, subject, read)):
            yield step_of(evidence)


def replay(past: Past, last: int, after: int = 0) -> Iterator[Replayed]:
    """The blocks up to ``last``, at least those above ``after``. DamagedStore where one does not fit; Pruned."""
    spec, (base, parent, state) = Chainspec.of(past.genesis), past.replay_base(after)
    for height in range(base + 1, last + 1):
        block, batches = block_at(past, height)
        if (block.header.parent, block.header.parent_state_root) != (parent, state.root()):
            hint = "Stop the node and run: p2pledger verify"
            raise DamagedStore(f"block {height} does not follow from the stored blocks below it", hint=hint)
        outcome = execute_block(state, batches, header=block.header, spec=spec)
        yield Replayed(block.header, batches, state, outcome)
        parent, state = block.id, outcome.version


def evidence_of(block: Replayed, subject: Subject, read: Reading) -> Evidence | None:
    """None where nothing in the block concerns the subject, or nothing that the reader may see."""
    outcome = block.outcome
    before, after = Books(block.before), Books(outcome.version)
    changed = {
        (row.table, row.key)
        for row in changed_rows(block.before, outcome.version, without=BOOKKEEPING)
        if subject.covers(row.table, row.key, before, after) and _may_read(read, row.table, row.key)
    }
    if not changed and not subject.is_in(*(batch.data for batch in block.batches)):
        return None
    causes = {index for index, item in told(outcome, block.batches) if _touches(item, subject, changed)}
    everything = enumerate(batch.transaction(at) for batch in block.batches for at in range(batch.count))
    transactions = tuple(
        Executed(index, signed, outcome.receipt(index))
        for index, signed in everything
        if (index in causes or subject.is_in(signed)) and contents.concerns(read.scope, signed)
    )
    if not changed and not transactions:
        return None
    states = Witness(block.before.get), Witness(outcome.version.get)
    return Evidence(block.header, *states, tuple(sorted(changed)), transactions, None in causes or not block.batches)


def _touches(item: object, subject: Subject, changed: set[tuple[Table, bytes]]) -> bool:
    """Whether something that a rule did is about the subject, though its transaction may not name it."""
    if isinstance(item, Movement):
        references = item.source_spot.reference, item.target_spot.reference
        return subject.is_in(item.asset, item.source, item.target, *references)
    return isinstance(item, Written) and (item.table, item.key) in changed


def _may_read(read: Reading, table: Table, key: bytes) -> bool:
    if read.scope.reads_all:
        return True
    if table in OF_INSTRUCTIONS and (row := read.books.row(InstructionRow, key[:32])):
        if table is Table.LEGS:
            hidden = hidden_legs(read.scope, read.books, row, legs_of(read.books, key[:32]))
            if int.from_bytes(key[32:], "big") in hidden:
                return False
        return concerns(read, key[:32], row)
    # A row that is told to whoever can name it must not be listed.
    return TABLES[table] is not Tells.NAMED and read.scope.may_read_row(table, key)
