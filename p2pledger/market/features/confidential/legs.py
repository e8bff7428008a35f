"""The rules that spend and create notes.

The keys of the spent notes sign the whole transaction, which names the network and the asset, so no leg can be moved
into another. A note's identifier derives from the transaction that creates it, which is executed once, so a spent note
never returns. Proofs give no authority: they only show that the amounts add up.

Every leg needs the keeper's signature, and no proof is verified without it. Strangers cannot make validators do that
work.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from itertools import compress
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.conditions.parties import has_role
from p2pledger.market.conditions.pools import Income, PoolStatus, keeper_of, pool_of, put_pool, require_no_pool_account
from p2pledger.market.conditions.validity import validity_in
from p2pledger.market.features.confidential.rows import (
    NoteRow,
    count,
    pay_out,
    require_pool,
    require_tradable,
    require_unfrozen,
    spend,
    take_income,
)
from p2pledger.market.features.confidential.verification import MAX_VERDICTS, verdicts_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_amount, require_asset
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.confidential import (
    EnterPool,
    LeavePool,
    LegOperation,
    TransferNotes,
    net_units,
    note_id,
    pool_account,
    pool_income_id,
    pooled_asset,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

_LEG_CODES: Final = EnterPool.code, TransferNotes.code, LeavePool.code
_COUNT_LEGS: Final = b"".join(struct.pack(">II", code in _LEG_CODES, 0) for code in range(256))
"""A table of charges by operation code: 1 for an operation with a confidential leg, else 0.

With this table, ``Columns.work`` returns the number of legs in each transaction.
"""


def count_legs(columns: core.Columns) -> int:
    return sum(columns.work(_COUNT_LEGS)) if TransferNotes.exists_in(columns.rules_version) else 0


def verify_ahead(books: Books, block: BlockContext, batches: Sequence[core.Columns]) -> dict[bytes, SignedTransaction]:
    """Verify a block's legs in one batch, before it is executed. Return their decoded transactions by their bytes."""
    decoded, limit_bytes = {}, block.spec.parameters.max_transaction_bytes
    for columns in batches:
        if TransferNotes.exists_in(columns.rules_version):
            for at in compress(range(columns.count), columns.work(_COUNT_LEGS)):
                known = columns.ids[32 * at : 32 * at + 32]
                data = columns.transaction(at)
                decoded[data] = SignedTransaction.decode(data, limit_bytes=limit_bytes, known_id=known)
    legs = [
        (operation.leg, net_units(operation))
        for signed in decoded.values()
        if validity_in(block, signed.transaction.valid_until) is not Reason.EXPIRED
        for operation in signed.transaction.operations
        if isinstance(operation, LegOperation) and _is_cosigned(books, operation.asset, signed)
    ]
    if legs:
        verdicts_of(legs[:MAX_VERDICTS])
    return decoded


def _is_cosigned(books: Books, asset: bytes, signed: SignedTransaction) -> bool:
    register = books.register(register_of(asset)) if pool_of(books, asset) else None
    keeper = None if register is None else books.account(register.depository)
    return keeper is not None and keeper.policy.satisfied_by(signed.signers)


def _signers(books: Books, operation: LegOperation) -> Iterator[bytes]:
    """Yield the pool's keeper as the required signer, and refuse unless the keys of the spent notes have signed.

    Those keys are not accounts, so a posted draft cannot collect their signatures.
    """
    yield keeper_of(books, operation.asset)
    if books.signed is not None:
        signers = books.signed.signers
        for each in operation.leg.inputs:
            if each.key not in signers:
                raise Refused(Reason.UNAUTHORISED, f"key of note {each.note.hex()[:8]}")


def _apply(books: Books, block: BlockContext, operation: LegOperation) -> None:
    """Delete the notes that a leg spends, and create its new notes. The proofs are checked last, because they cost
    most.
    """
    asset, leg = operation.asset, operation.leg
    pool, keeper = require_pool(books, asset), keeper_of(books, asset)
    is_entry, is_exit = isinstance(operation, EnterPool), isinstance(operation, LeavePool)
    permissions.require(books, block, keeper, operation.code, asset=asset, amount=abs(net_units(operation)))
    if pool.status is PoolStatus.CLOSED or (pool.status is PoolStatus.CLOSING and not is_exit):
        raise Refused(Reason.POOL_CLOSED, f"the pool of {asset_text(asset)} is {pool.status.name.lower()}")
    if 0 < operation.expires_ms < block.time_ms:
        raise Refused(Reason.LEG_EXPIRED)
    if pool.key_holder != keeper:
        raise Refused(Reason.STALE_POOL_KEY, "the new keeper has not registered its key")
    if is_expelled(books, pool.regulator) or not has_role(books, pool.regulator, Role.REGULATOR):
        raise Refused(Reason.BAD_POOL, "a former regulator has its key")  # It would read the new notes.
    if (leg.regulator_key, leg.keeper_key) != (pool.keys.regulator_key, pool.keys.keeper_key):
        raise Refused(Reason.STALE_POOL_KEY, f"the keys of {asset_text(asset)} have version {pool.keys.version}")
    if not leg.inputs and not is_entry:
        raise Refused(Reason.BAD_LEG, "it spends no note")
    for each in leg.inputs:
        row = spend(books, block, asset, each.note)
        if (row.note.key, row.commitment) != (each.key, each.commitment):
            raise Refused(Reason.BAD_LEG, f"key or commitment of note {each.note.hex()[:8]}")
    ((reason, commitments),) = verdicts_of([(leg, net_units(operation))])
    if reason is not Reason.OK:
        raise Refused(reason, "a note has no blinder" if reason is Reason.BAD_LEG else "")
    transaction_id = ZERO_HASH if books.signed is None else books.signed.id
    for note, commitment in zip(leg.outputs, commitments, strict=True):
        key = NoteRow.key(asset, note_id(transaction_id, books.notes_made))
        books.put(NoteRow, key, NoteRow(note, commitment, pool.keys, block.height, block.time_ms))
        books.notes_made += 1
    count(books, asset, notes=len(leg.outputs) - len(leg.inputs), offset=leg.offset)


def _entrant(books: Books, operation: EnterPool) -> bytes:
    """Return the account that must sign for the source of units that enter a pool.

    This is the source itself, or its keeper if the source is another pool's account and has collected this money as
    income.
    """
    earner = pooled_asset(operation.source)
    if earner and books.row(Income, Income.key(earner, pool_income_id(operation.asset))) is not None:
        return keeper_of(books, earner)
    return operation.source


class EnterPoolRule:
    """Turns free units into notes.

    who may     the owner of the source, with the keeper; for another pool's collected income, that pool's keeper
    signed by   source or its keeper, the asset's depository, the keys of the spent notes
    needs       an open pool, of an asset that has not matured and is not frozen; a valid leg under the current keys
    changes     the units move to the pool's account; the spent notes are deleted, and two are created
    refuses     (unknown_register), unknown_pool, not_permitted, zero_amount, pool_closed, leg_expired, stale_pool_key,
                unknown_note, bad_leg, order_stops, invalid_proof, unbalanced_leg, insufficient_free, bad_pool,
                unknown_income, the guards
    """

    def must_sign(self, books: Books, operation: EnterPool) -> Iterator[bytes]:
        yield _entrant(books, operation)
        yield from _signers(books, operation)

    def execute(self, books: Books, operation: EnterPool, block: BlockContext) -> None:
        asset, amount = operation.asset, operation.amount
        permissions.require(books, block, _entrant(books, operation), operation.code, asset=asset, amount=amount)
        require_pool(books, asset)
        if require_asset(books, asset).flags & AssetFlag.MATURED:
            raise Refused(Reason.POOL_CLOSED, f"{asset_text(asset)} has matured")
        require_unfrozen(books, block, asset)
        if earner := pooled_asset(operation.source):
            take_income(books, earner, pool_income_id(asset), amount)
        route = operation.source, FREE_SPOT, pool_account(asset), FREE_SPOT
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code))
        _apply(books, block, operation)
        pool = require_pool(books, asset)
        put_pool(books, asset, replace(pool, units=pool.units + amount))


class TransferNotesRule:
    """Spends notes and creates two of the same total.

    who may     the owners of the notes, with the keeper, who applies holder rules and orders over parties
    signed by   the asset's depository, the keys of the spent notes
    needs       an open pool; an asset that is active, usable and not frozen; one to four notes that are not frozen; a
                valid leg under the current keys
    changes     the spent notes are deleted, and two are created
    refuses     (unknown_register), unknown_asset, unknown_pool, not_permitted, pool_closed, leg_expired,
                stale_pool_key, unknown_note, bad_leg, order_stops, inactive, quarantined, unapproved_money,
                invalid_proof, unbalanced_leg, bad_pool
    """

    def must_sign(self, books: Books, operation: TransferNotes) -> Iterator[bytes]:
        return _signers(books, operation)

    def execute(self, books: Books, operation: TransferNotes, block: BlockContext) -> None:
        require_tradable(books, block, operation.asset)
        _apply(books, block, operation)


class LeavePoolRule:
    """Turns a part of some notes into free units; after a redemption, into their money.

    who may     the owners of the notes, with the keeper, who applies orders over parties
    signed by   the asset's depository, the keys of the spent notes
    needs       an asset that is not frozen; one to four notes that are not frozen; a valid leg under the current keys
    changes     the spent notes are deleted, and two are created; the units move from the pool's account
    refuses     (unknown_register), unknown_pool, not_permitted, zero_amount, pool_account, pool_closed, leg_expired,
                stale_pool_key, unknown_note, bad_leg, order_stops, invalid_proof, unbalanced_leg, bad_pool, the guards
    """

    def must_sign(self, books: Books, operation: LeavePool) -> Iterator[bytes]:
        return _signers(books, operation)

    def execute(self, books: Books, operation: LeavePool, block: BlockContext) -> None:
        require_amount(operation.amount)
        require_no_pool_account(books, operation.target)
        require_unfrozen(books, block, operation.asset)
        _apply(books, block, operation)
        pay_out(books, block, operation.asset, operation.amount, operation.target, Cause.OWNER, operation.code)
