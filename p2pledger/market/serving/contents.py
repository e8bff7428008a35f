"""Decides which transactions of a block a reader may have in a closed network."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256
from typing import Any

from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.features.settlement.legs.fees import reveals_fees
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.market.board import RequestQuotes, SendQuote
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.schema.fields import Account, AssetName
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, SchemaFields


def concerns(reader: Reader, data: bytes) -> bool:
    """Return whether the reader may see a transaction.

    It may if it has signed the transaction, may read the fee payer, or needs the hash-lock secret in it. Otherwise it
    must be entitled to an account in one of the operations, and to all fees and channel entries in the transaction.
    A dealer gets no request for quotes that names other dealers, and no rival's quote.
    """
    if reader.reads_all:
        return True
    signed = SignedTransaction.decode(data, limit_bytes=len(data))
    if reader.key in signed.signers or reader.may_read(signed.transaction.fee_payer):
        return True
    # No row records a secret before rules version 5, so the beneficiary could hide it by adding another operation.
    locks = [_opened_hash_lock(reader, operation) for operation in signed.transaction.operations]
    if all(locks) or any(row and not row.preimage for row in locks):
        return True
    if any(reveals_fees(reader, each) or _reveals_dealers(reader, each) for each in signed.transaction.operations):
        return False
    entries = [each for each in signed.transaction.operations if isinstance(each, AppendEntry)]
    if not all(reader.may_read_any((each.by, each.owner)) for each in entries):  # A payment must not disclose them.
        return False
    return any(
        reader.may_read_any(accounts, asset)
        for operation in signed.transaction.operations
        for accounts, assets in named_together(operation.form, operation)
        for asset in assets or (None,)
    )


def _reveals_dealers(reader: Reader, operation: Operation) -> bool:
    if isinstance(operation, SendQuote):  # The bank whose money is quoted may be a rival dealer.
        return not reader.may_read(operation.by, operation.security)
    if not isinstance(operation, RequestQuotes) or all(map(reader.may_read, operation.dealers)):
        return False
    if any(map(reader.may_read, operation.dealers)):  # A dealer may also be the bank whose money is quoted.
        return not reader.may_read(operation.by)
    return not any(reader.may_read(operation.by, asset) for asset in (operation.security, operation.money))


def _opened_hash_lock(reader: Reader, operation: Operation) -> EscrowRow | None:
    """Return the reader's hash-locked escrow whose secret an operation reveals, if it was claimed or fulfilled.

    Otherwise return None. The secret of a failed claim stays hidden: with it, the escrow's owner could claim the other
    side of the swap and still keep its own units.
    """
    if not isinstance(operation, FulfilEscrow) or (row := reader.books.row(EscrowRow, operation.escrow)) is None:
        return None
    is_opened = row.is_claimed or row.status is EscrowStatus.FULFILLED
    has_secret = sha256(operation.preimage).digest() == row.preimage_hash
    return row if is_opened and has_secret and reader.may_read(row.account) else None


def named_together(schema: SchemaFields, record: Any) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Yield the accounts and assets that a record names together, then those of each nested record, such as a leg."""
    named = [(item, getattr(record, item.name)) for item in schema]
    yield (
        [value for item, value in named if isinstance(item, Account) and value],
        [value for item, value in named if isinstance(item, AssetName) and value],
    )
    for item, values in named:
        if isinstance(item, ListOf) and isinstance(item.item, Account):
            yield list(values), []
        elif isinstance(item, ListOf) and isinstance(item.item, Record):
            for value in values:
                yield from named_together(item.item.form, value)
