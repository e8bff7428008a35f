"""Claims of hash locks in transactions that a block defers with ``block_full``.

The block publishes their secrets, and the deferral may outlast their deadlines. So a block that defers its other
transactions still executes one that only claims. Any other deferred transaction claims its hash locks and does nothing
else, since whoever reads the block could send the secret alone.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from itertools import compress
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Table, replay_key
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.validity import validity_in
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus, claim_if_proved
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.reasons import Reason

_COUNT_FULFILMENTS: Final = b"".join(struct.pack(">II", code == FulfilEscrow.code, 0) for code in range(256))


def only_claims(state: Readable, signed: SignedTransaction) -> bool:
    """Return whether each operation fulfils a different hash lock, none of which is claimed yet."""
    books, operations = Books(state), signed.transaction.operations
    escrows = {each.escrow for each in operations if isinstance(each, FulfilEscrow)}
    rows = (books.row(EscrowRow, each) for each in escrows)
    return len(escrows) == len(operations) and all(row and row.preimage_hash and not row.is_claimed for row in rows)


def fulfilments_in(columns: core.Columns) -> Iterator[int]:
    """Yield the positions of a batch's transactions that fulfil an escrow."""
    return compress(range(columns.count), columns.work(_COUNT_FULFILMENTS))


def claim_deferred(state: Readable, signed: SignedTransaction, block: BlockContext) -> Books:
    """Claim the hash locks whose secrets a deferred transaction reveals, and return books with those changes.

    Only the beneficiary's signature counts toward an escrow's conditions, because other signers may have agreed only in
    return for the transaction's other operations. For the same reason nothing is claimed if the escrow's owner sent the
    transaction. That owner knows the secret already.
    """
    books, transaction = Books(state), signed.transaction
    for operation in transaction.operations if block.has(Gate.HASH_LOCKS_KEEP_DEADLINE) else ():
        if not isinstance(operation, FulfilEscrow) or (row := books.row(EscrowRow, operation.escrow)) is None:
            continue
        is_unclaimed = row.status is EscrowStatus.OPEN and not row.is_claimed
        if row.preimage_hash and is_unclaimed and not _acts_for_owner(books, transaction.fee_payer, row):
            has_signed = row.beneficiary in operation.signers and _has_signed(books, row.beneficiary, signed, block)
            signers = (row.beneficiary,) if has_signed else ()
            claim_if_proved(books, block, replace(operation, signers=signers), row)
    books.encode_rows()  # Here, so that the caller contains a fault.
    return books


def _acts_for_owner(books: Books, sender: bytes, row: EscrowRow) -> bool:
    return sender != row.beneficiary and same_party(books, sender, row.account)


def _has_signed(books: Books, account: bytes, signed: SignedTransaction, block: BlockContext) -> bool:
    """Return whether an account has signed a transaction that is still valid.

    A block may defer a transaction before any check, and an expired or executed one carries no consent.
    """
    valid_until, row = signed.transaction.valid_until, books.account(account)
    is_valid = validity_in(block, valid_until) is Reason.OK
    is_new = books.read(Table.REPLAY, replay_key(valid_until, signed.id)) is None
    return is_valid and is_new and row is not None and row.policy.satisfied_by(signed.signers)
