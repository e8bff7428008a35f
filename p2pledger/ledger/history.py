"""What a final block did, told by account: the index of a node keeps it (``server/index/``).

It is worked out from the block's outcome and its batches, by whoever executes the block again. The bulk of a great
block are plain transfers between few accounts; these go through here without an object for each. What an account hears
of:

    movements of its units              in the order in which they were made, each with its transaction
    instructions, offers, payments,     once a block, from the status before it to the one after it, with the last
    orders of authority and escrows     transaction that changed it
    that concern it

Rows of REPLAY are not kept: the outcome of each transaction says what they say.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from operator import itemgetter
from types import MappingProxyType
from typing import Any, Final

from p2pledger import core
from p2pledger.ledger.books import Books, Written
from p2pledger.ledger.market.conditions.orders import OrderRow
from p2pledger.ledger.market.conditions.parties import accounts_of
from p2pledger.ledger.market.features.escrow.rules import EscrowRow
from p2pledger.ledger.market.features.offers.rules import OfferRow
from p2pledger.ledger.market.features.payments.rules import Payment
from p2pledger.ledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Processing,
    Settlement,
    legs_of,
    participants_of,
)
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.report import ChangedRow, changed_rows, movement_of, told
from p2pledger.ledger.tables import KEY_WIDTHS, NOBODY, Table
from p2pledger.ledger.transition import Outcome
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.history import History, RowVersion

__all__ = ["first_history", "history_of"]

_MOVEMENT: Final = 0
_DEALING: Final = 1
_FREE: Final = int(Bucket.FREE)
_OWNER: Final = Cause.OWNER.value


def first_history(block: Block, state: core.Version) -> History:
    """What the genesis brought into being: rows, and nothing that happened."""
    rows = [(int(row.table), row.key, row.after) for row in changed_rows(core.empty_state(KEY_WIDTHS), state)]
    return History(block.height, block.id, block.header.time_ms, b"", b"", {}, {}, rows)


def history_of(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> History:
    """What a block did to the state ``before`` it, executed with these batches."""
    entries: defaultdict[bytes, list[Value]] = defaultdict(list)
    entry: tuple[Value, ...]
    writers: dict[tuple[int, bytes], int] = {}
    for index, item in told(outcome, batches):
        number = 0 if index is None else index + 1
        if isinstance(item, core.PlainMovement):
            if item.code != Transfer.code:
                writers[Table.OFFERS, item.controller] = number
                _put(entries, number, movement_of(item))
                continue
            source, target = item.source, item.target
            entry = (
                number, _MOVEMENT, item.asset, item.amount, source, _FREE, b"", target, _FREE, b"", _OWNER, item.code
            )  # fmt: skip
            entries[source].append(entry)
            if target != source:
                entries[target].append(entry)
        elif isinstance(item, Movement):
            _put(entries, number, item)
        elif isinstance(item, Written):
            writers[item.table, item.key] = number
    rows: list[RowVersion] = []
    changed: set[bytes] = set()
    books = Books(before), Books(outcome.version)
    for row in changed_rows(before, outcome.version, without=(Table.REPLAY,)):
        rows.append((int(row.table), row.key, row.after))
        if row.table in _DEALINGS:
            said, concerned = _dealing(row, *books)
            entry = (writers.get((row.table, row.key), 0), _DEALING, *said)
            changed |= concerned
            for account in concerned:
                entries[account].append(entry)
    for account in changed:
        entries[account].sort(key=itemgetter(0))
    header = block.header
    return History(
        header.height, block.id, header.time_ms, outcome.ids, outcome.codes, outcome.rules, dict(entries), rows
    )


def _put(entries: defaultdict[bytes, list[Value]], number: int, moved: Movement) -> None:
    source, target = moved.source or b"", moved.target or b""
    entry = (
        number, _MOVEMENT, moved.asset, moved.amount,
        source, int(moved.source_spot.bucket), moved.source_spot.reference,
        target, int(moved.target_spot.bucket), moved.target_spot.reference,
        moved.cause.value, moved.operation,
    )  # fmt: skip
    for account in {source, target} - {b""}:
        entries[account].append(entry)


def _dealing(row: ChangedRow, before: Books, after: Books) -> tuple[tuple[Value, ...], set[bytes]]:
    """The fields of a ``DealingEntry``, and whom it concerns."""
    kind, status_of, concerned_by = _DEALINGS[row.table]
    concerned: set[bytes] = set()
    statuses, reference = [], ""
    for data, books in ((row.before, before), (row.after, after)):
        decoded = None if data is None else kind.decode(data)
        statuses.append("" if decoded is None else status_of(decoded))
        if decoded is not None:
            reference = getattr(decoded, "reference", "")
            concerned.update(concerned_by(books, row.key, decoded))
    return (int(row.table), row.key, reference, *statuses), concerned - {b""}


# What people call the status of a dealing, and whom it concerns -------------------------------------------------------


def _instruction_status(row: InstructionRow) -> str:
    if row.settlement is Settlement.SETTLED:
        status = "settled"
    elif row.processing in (Processing.REJECTED, Processing.CANCELLED):
        status = row.processing.name.lower()
    elif row.is_locked:
        status = "locked"
    elif row.settlement is Settlement.FAILING:
        status = "failing"
    else:
        status = "matched" if row.matched is Matched.MATCHED else "unmatched"
    return f"{status} ({row.reason})" if row.reason else status


def _of_instruction(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    yield from (row.by, row.counterparty)
    for leg in legs_of(books, key):
        yield from (leg.giver, leg.taker)
    for account, _ in participants_of(books, key):
        yield account


def _of_offer(books: Books, key: bytes, row: OfferRow) -> Iterator[bytes]:
    yield from (row.by, row.taker)


def _of_payment(books: Books, key: bytes, row: Payment) -> Iterator[bytes]:
    yield from (row.payer, row.payee)


def _of_escrow(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    yield from (row.account, row.beneficiary, *row.signers)
    for account, _ in row.parts:
        yield account


def _of_order(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    if not (row.party or row.account):  # It is over whoever holds an asset, or will.
        yield NOBODY
        return
    yield from (row.authority, row.approver, row.target, row.party, row.account)
    if row.party:
        yield from accounts_of(books, row.party)


def _status_name(row: Any) -> str:
    name: str = row.status.name.lower()
    return name


_DEALINGS: Final[Mapping[int, tuple[Any, Callable[[Any], str], Callable[[Books, bytes, Any], Iterator[bytes]]]]] = (
    MappingProxyType(
        {
            Table.INSTRUCTIONS: (InstructionRow, _instruction_status, _of_instruction),
            Table.OFFERS: (OfferRow, lambda row: f"{row.lots} left", _of_offer),
            Table.PAYMENTS: (Payment, _status_name, _of_payment),
            Table.ORDERS: (OrderRow, _status_name, _of_order),
            Table.ESCROWS: (EscrowRow, _status_name, _of_escrow),
        }
    )
)
"""Table -> its rows, what their status is called, and whom they concern."""
