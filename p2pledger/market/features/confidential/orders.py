"""Regulatory orders over single notes. They name no party, so they have no row in ORDERS and cannot be appealed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.orders import name_of
from p2pledger.market.conditions.pools import ZERO, put_pool, require_no_pool_account
from p2pledger.market.features.confidential.rows import NoteRow, pay_out, require_note, require_pool, require_unordered
from p2pledger.market.features.confidential.verification import commit, joined
from p2pledger.market.features.orders.rules import require_approver
from p2pledger.market.holdings.movement import Cause
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.confidential import FreezeNotes, ReleaseNotes, SeizeNote, ticket_hash
from p2pledger.primitives.reasons import Reason

MAX_FREEZES: Final = 8


class _ByTwoRegulators:
    def must_sign(self, books: Books, operation: FreezeNotes | ReleaseNotes | SeizeNote) -> Iterator[bytes]:
        yield operation.authority
        yield operation.approver

    def _admit(self, books: Books, operation: FreezeNotes | ReleaseNotes | SeizeNote, block: BlockContext) -> None:
        permissions.require(books, block, operation.authority, operation.code, asset=operation.asset)
        require_approver(books, operation.authority, operation.approver)
        require_pool(books, operation.asset)


class FreezeNotesRule(_ByTwoRegulators):
    """Freezes notes.

    who may     two regulators that are different parties
    signed by   authority, then approver
    needs       unspent notes, each with fewer than 8 freezes in force; an expiry in the future, or 0
    changes     only a seizure can spend the notes, until the freeze is lifted or expires
    refuses     not_permitted, second_approver, unknown_pool, order_expired, unknown_note, identifier_used, bad_order
    """

    def execute(self, books: Books, operation: FreezeNotes, block: BlockContext) -> None:
        self._admit(books, operation, block)
        if 0 < operation.expires_ms < block.time_ms:
            raise Refused(Reason.ORDER_EXPIRED)
        for note in operation.notes:
            row = require_note(books, operation.asset, note)
            freezes = row.freezes_at(block.time_ms)
            if operation.id in dict(freezes):
                raise Refused(Reason.IDENTIFIER_USED)
            if len(freezes) == MAX_FREEZES:
                raise Refused(Reason.BAD_ORDER, f"note {note.hex()[:8]} has {MAX_FREEZES} freezes")
            row = replace(row, freezes=(*freezes, (operation.id, operation.expires_ms)))
            books.put(NoteRow, NoteRow.key(operation.asset, note), row)


class ReleaseNotesRule(_ByTwoRegulators):
    """Lifts a freeze from notes.

    who may     two regulators that are different parties
    signed by   authority, then approver
    needs       notes on each of which this freeze is in force
    changes     the notes keep only their other freezes
    refuses     not_permitted, second_approver, unknown_pool, unknown_note, order_ended
    """

    def execute(self, books: Books, operation: ReleaseNotes, block: BlockContext) -> None:
        self._admit(books, operation, block)
        for note in operation.notes:
            row = require_note(books, operation.asset, note)
            freezes = dict(row.freezes_at(block.time_ms))
            if freezes.pop(operation.lifts, None) is None:
                raise Refused(Reason.ORDER_ENDED, f"{name_of(operation.lifts)} on note {note.hex()[:8]}")
            books.put(NoteRow, NoteRow.key(operation.asset, note), replace(row, freezes=tuple(freezes.items())))


class SeizeNoteRule(_ByTwoRegulators):
    """Claws back a note, or a part of it.

    who may     two regulators that are different parties
    signed by   authority, then approver
    needs       a proof of the note's amount under its regulator or keeper key; for a spared part, the note's ticket,
                and no freeze of it; from rules version 6 on, also no order that stops the owner's withdrawals
    changes     the note is deleted, whatever freezes it; its units move from the pool's account to the target and the
                owner
    refuses     not_permitted, second_approver, unknown_pool, unknown_note, unknown_account, pool_account, bad_order,
                bad_opening, order_stops, invalid_proof
    """

    def execute(self, books: Books, operation: SeizeNote, block: BlockContext) -> None:
        self._admit(books, operation, block)
        asset, amount, spared, account = operation.asset, operation.amount, operation.spared, operation.account
        row = require_note(books, asset, operation.note)
        require_account(books, operation.target)
        require_no_pool_account(books, operation.target, account)
        if spared > amount or not bool(spared) == bool(account) == bool(operation.ticket_salt):
            raise Refused(Reason.BAD_ORDER, "a spared part is within the amount, and has a ticket")
        if spared and row.note.ticket != ticket_hash(account, row.note.key, operation.ticket_salt):
            raise Refused(Reason.BAD_OPENING, "the ticket")
        if spared and any(row.freezes_at(block.time_ms)):
            raise Refused(Reason.ORDER_STOPS, "the spared part of a frozen note would be free")
        if spared and block.has(Gate.SEGREGATED_ASSETS):
            require_unordered(books, block, asset, account)
        rest = core.ristretto_sum(row.commitment, commit(amount, ZERO) or b"")
        readers = enumerate((row.keys.regulator_key, row.keys.keeper_key), 1)
        claims = [(core.ProofKind.ZERO, key + rest + joined(row.note, at) + operation.proof) for at, key in readers]
        if not any(core.verify_proofs(claims)):
            raise Refused(Reason.INVALID_PROOF, "proof of the amount")
        books.put(NoteRow, NoteRow.key(asset, operation.note), None)
        pool = require_pool(books, asset)
        put_pool(books, asset, replace(pool, notes=pool.notes - 1, seized=core.ristretto_sum(pool.seized + rest)))
        pay_out(books, block, asset, amount - spared, operation.target, Cause.ORDER, operation.code)
        pay_out(books, block, asset, spared, account, Cause.ORDER, operation.code)
