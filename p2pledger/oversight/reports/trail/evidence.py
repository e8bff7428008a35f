"""Selects a block's rows and transactions that concern a subject and are visible to the reader."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.contracts.rows import ContractRow, MarginRow
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.settlement.legs.fees import hidden_legs
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.history.marks import OF_INSTRUCTIONS, is_bookkeeping
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import TABLES, Visibility
from p2pledger.market.serving import contents
from p2pledger.oversight.reports.trail.steps import Evidence, Executed, Witness
from p2pledger.oversight.reports.trail.subject import Subject
from p2pledger.oversight.reports.trail.trading import is_order, named_by, names_any, order_in
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.transactions import SignedTransaction

Place = tuple[Table, bytes]


@dataclass(frozen=True, slots=True)
class Candidates:
    """The input from which one block's evidence for an audit trail is selected.

    It has the block, the states before and after it, and a superset of the changed rows that concern the trail's
    subject.

    ``causes`` gets the selected rows. It returns the positions of the transactions that touched the subject, and None
    for scheduled tasks. ``receipt`` returns the receipt at a position.
    """

    header: Header
    batches: Sequence[core.Columns]
    before: Readable
    after: Readable
    changed: Iterable[Place]
    causes: Callable[[Collection[Place]], Collection[int | None]]
    receipt: Callable[[int], Receipt]


def select_evidence(block: Candidates, subject: Subject, read: Reading) -> Evidence | None:
    """Return a block's rows and transactions that concern a subject and that the reader may see; None if none do."""
    before, after = Books(block.before), Books(block.after)
    subject = subject.within(before, after)
    changed = {
        place
        for place in block.changed
        if not is_bookkeeping(*place) and subject.covers(*place, before, after)
        # Only a reader of one side finds a contract, and its view shows the same rows.
        if (subject.kind == "contract" and place[0] is Table.CONTRACTS) or _may_read(read, block, *place)
    }
    if not changed and not subject.is_in(*(batch.data for batch in block.batches)):
        return None
    causes = _contract_causes(block, subject.marks[0]) if subject.kind == "contract" else block.causes(changed)
    trading = named_by(changed, before, after) if subject.kind == "instrument" else set()
    everything = enumerate(batch.transaction(at) for batch in block.batches for at in range(batch.count))
    transactions = tuple(
        Executed(index, signed, block.receipt(index))
        for index, signed in everything
        if (index in causes or subject.is_in(signed) or names_any(signed, trading))
        and contents.concerns(read.scope, signed)
    )
    if not changed and not transactions:
        return None
    states = Witness(block.before.get), Witness(block.after.get)
    has_tasks = None in causes or not (transactions if subject.kind == "contract" else block.batches)
    return Evidence(block.header, *states, tuple(sorted(changed)), transactions, has_tasks)


def _contract_causes(block: Candidates, identifier: bytes) -> set[int | None]:
    """Return the causes of a contract's change in a block, other than the transactions that name it.

    The set has the index of the transaction that created the contract, or None if one of its scheduled tasks was due.
    """
    before, after = Books(block.before), Books(block.after)
    old, new = (books.row(ContractRow, ContractRow.key(identifier)) for books in (before, after))
    if old is not None:
        margin = before.row(MarginRow, MarginRow.key(identifier))
        is_due = any(0 < each.next_ms <= block.header.time_ms for each in (old, margin) if each)
        return {None} if is_due or new is None else set()
    everything = enumerate(batch.transaction(at) for batch in block.batches for at in range(batch.count))
    return {
        index
        for index, signed in everything
        if new is not None and new.terms.salt in signed
        if new.terms in SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction.operations
    }


def _may_read(read: Reading, block: Candidates, table: Table, key: bytes) -> bool:
    if read.scope.reads_all:
        return read.scope.may_know_customer_in(table, key)
    if is_order(table, key) and (found := order_in(key, Books(block.before), Books(block.after))):
        return read.scope.may_read_any((found[0].account, found[1].venue))
    if table is Table.ORDER_BOOKS:
        return key[0] == BookRow.kind or read.scope.may_read(key[1:33]) != ""  # Else it is a venue's member.
    # An instruction that has retired by the end of the period is judged as this block saw it. Another one may have
    # its identifier by then, with a later trade date.
    own = None
    if table in OF_INSTRUCTIONS:
        own = Books(block.after).row(InstructionRow, key[:32]) or Books(block.before).row(InstructionRow, key[:32])
    for state in (read.version, block.after, block.before) if own else ():
        then = read if state is read.version else Reading(state, read.block, read.reader, read.scope)
        if own and (row := then.books.row(InstructionRow, key[:32])) and row.trade_day == own.trade_day:
            if table is Table.LEGS:
                legs = legs_of(then.books, key[:32])
                is_whole = len(legs) >= row.legs_there  # Else fees cannot be told from other legs.
                if not is_whole or int.from_bytes(key[32:], "big") in hidden_legs(read.scope, then.books, row, legs):
                    return False
            return concerns(then, key[:32], row)
    # A row that is told to whoever can name it must not be listed.
    return TABLES[table] is not Visibility.NAMED and read.scope.may_read_row(table, key)
