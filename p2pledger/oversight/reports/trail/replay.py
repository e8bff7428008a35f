"""Makes a trail from the index (``indexed.py``), or by executing a node's chain again.

Re-execution is used for the whole life of a very active party or instrument, and blocks that an earlier release has
indexed. It compares each state with the root in the next header.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from p2pledger import core
from p2pledger.engine.directory.applications import require_compiled_core
from p2pledger.engine.ledger.books import RowWritten
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.history.marks import BOOKKEEPING, IDENTIFIER, retired_places, unusual_transactions
from p2pledger.market.history.report import changed_rows, reported_items
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.oversight.reports.trail.evidence import Candidates, Place, select_evidence
from p2pledger.oversight.reports.trail.indexed import indexed_evidence, is_indexed
from p2pledger.oversight.reports.trail.selected import activity_of
from p2pledger.oversight.reports.trail.steps import Evidence, Step, step_of
from p2pledger.oversight.reports.trail.subject import RECORDS, Subject
from p2pledger.primitives.chain.blocks import Header


@dataclass(frozen=True, slots=True)
class Replayed:
    """A block, the state before it, and its outcome."""

    header: Header
    batches: Sequence[core.Columns]
    before: core.Version
    outcome: Outcome


def trail(past: Past, read: Reading, subject: Subject, after: int = 0) -> Iterator[Step]:
    """Yield the steps of a subject's audit trail above the height ``after``, as far as the reader may see them."""
    selected = activity_of(past.index, subject, after, read.block.height)
    if selected or is_indexed(past, subject, after):
        steps = indexed_evidence(past, read, subject, after, selected)
        yield from (step_of(each, read.scope, subject) for each in steps)
        return
    for block in replay(past, read.block.height, after):
        if block.header.height > after and (evidence := evidence_of(block, subject, read)):
            yield step_of(evidence, read.scope, subject)


def replay(past: Past, last: int, after: int = 0) -> Iterator[Replayed]:
    """Re-execute the blocks up to ``last``, at least those above ``after``. Raises DamagedStore or Pruned."""
    require_compiled_core(past.genesis)
    spec, (base, parent, state) = Chainspec.of(past.genesis), past.replay_base(after)
    for height in range(base + 1, last + 1):
        block, batches = block_at(past, height)
        if (block.header.parent, block.header.parent_state_root) != (parent, state.root()):
            hint = "Stop the node and run: p2pledger verify"
            raise DamagedStore(
                f"block {height} does not match the result of replaying the stored blocks before it", hint=hint
            )
        outcome = execute_block(state, batches, header=block.header, spec=spec)
        yield Replayed(block.header, batches, state, outcome)
        parent, state = block.id, outcome.version


def evidence_of(block: Replayed, subject: Subject, read: Reading) -> Evidence | None:
    """Return a block's evidence on the subject; None if it has none that the reader may see."""
    outcome = block.outcome

    def causes(changed: Collection[Place]) -> set[int | None]:
        found = {index for index, item in reported_items(outcome, block.batches) if _touches(item, subject, changed)}
        if subject.kind not in RECORDS:  # The index marks those that name an instruction like those that change it.
            instructions = {key for table, key in changed if table is Table.INSTRUCTIONS}
            unusual = unusual_transactions(outcome, block.batches) if instructions else ()
            found.update(index for index, data in unusual if not instructions.isdisjoint(IDENTIFIER.findall(data)))
        return found if set(changed).isdisjoint(retired_places(outcome)) else {*found, None}

    rows = ((row.table, row.key) for row in changed_rows(block.before, outcome.version, without=BOOKKEEPING))
    candidates = Candidates(block.header, block.batches, block.before, outcome.version, rows, causes, outcome.receipt)
    return select_evidence(candidates, subject, read)


def _touches(item: object, subject: Subject, changed: Collection[Place]) -> bool:
    """Return whether a movement or written row concerns the subject, even if its transaction does not name it."""
    if isinstance(item, core.PlainMovement):  # A crossing does not name the asset in which it arrives.
        return subject.is_in(item.asset)
    if isinstance(item, Movement):
        references = item.source_spot.reference, item.target_spot.reference
        settles = any((Table.INSTRUCTIONS, each) in changed for each in references)  # The core reports no row.
        return settles or subject.is_in(item.asset, item.source, item.target, *references)
    return isinstance(item, RowWritten) and (item.table, item.key) in changed
