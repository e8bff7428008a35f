"""Finds the record that an operation with a derived salt repeats (``primitives/schema/salts.py``).

Each repeat has the same *public* identifier, which anybody can compute from a guess of the terms. From rules version 10
on, a record has an identifier with a random part instead, and a row here leads from the public one to it. Only the
sender's own operations and queries read that row, so nobody else can confirm a guess.

A salt of the sender's own choice may have the marker by chance, and a counter in its tail. So a row counts only for an
operation whose salt does follow from its terms. The core leaves that check to Python, and makes none without a row.

The core reads and writes the same rows (``native/market/retirement.c``): keep both in sync.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.retired import LAST_DAY, horizon_day
from p2pledger.market.rule import BlockContext
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.repeats import has_derived_salt
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.salts import is_marked, public_salt_of

if TYPE_CHECKING:
    from p2pledger import core

_Repeatable = Instruct | EnterTradingOrder | AgreeContract | Order


@dataclass(frozen=True, slots=True)
class PrivateInstructionId(PartRow):
    """An instruction's identifier, by its settlement date and public identifier.

    It is deleted once that date is before the duplicate window, which then refuses every repeat.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 77

    identifier: bytes


@dataclass(frozen=True, slots=True)
class PrivateId(PartRow):
    """The identifier of a trading order, contract or regulatory order, by its public one. The sweep deletes it."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 78

    identifier: bytes


def _locate(operation: _Repeatable, sender: bytes) -> tuple[bytes, type[PrivateInstructionId | PrivateId], bytes]:
    """Return an operation's public identifier, and the kind and key of its row."""
    sender = sender or (operation.authority if isinstance(operation, Order) else operation.by)
    public_id = object_id(operation.code, sender, public_salt_of(operation))
    if isinstance(operation, Instruct):
        day = min(operation.settle_day, LAST_DAY).to_bytes(4)
        return public_id, PrivateInstructionId, PrivateInstructionId.key(day, public_id)
    return public_id, PrivateId, PrivateId.key(public_id)


def repeated_ids(books: Books, block: BlockContext, operation: _Repeatable, sender: bytes = b"") -> list[bytes]:
    """Return the identifiers under which an equal operation may have made a record. The caller looks for it.

    ``sender`` replaces the operation's own.
    """
    if not block.has(Gate.PRIVATE_IDENTIFIERS) or not is_marked(operation.salt):
        return []
    public_id, kind, key = _locate(operation, sender)
    if (row := books.row(kind, key)) is None:
        return [public_id]
    block.effort.note(SlowPath.PRIVATE_REPEAT)
    return [public_id, row.identifier] if has_derived_salt(operation) else [public_id]


def note_private_id(books: Books, block: BlockContext, operation: _Repeatable) -> None:
    """Let ``repeated_ids`` find the record that an operation makes."""
    if block.has(Gate.PRIVATE_IDENTIFIERS) and is_marked(operation.salt):
        public_id, kind, key = _locate(operation, b"")
        if (identifier := operation.id) != public_id:
            books.put(kind, key, kind(identifier))


def forget_private_ids(branch: core.Branch, limit: int) -> None:
    """Delete up to ``limit`` rows of instructions whose settlement date is before the duplicate window."""
    kind = PrivateInstructionId
    while limit and (oldest := branch.scan(kind.table, kind.prefix(), limit=1)):
        first_kept = kind.prefix(horizon_day(Books(branch)).to_bytes(4))
        if oldest[0][0] >= first_kept:
            return
        limit -= branch.delete_prefix(kind.table, oldest[0][0][: len(first_kept)], limit)
