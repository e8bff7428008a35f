"""The rules of RSCoin.

The ledger sees no payment in notes. It keeps the reserve, and a queue of *entries*: the issues and redemptions, each
atomic with its movement of money. The bank folds a prefix of that queue into the notes of each new period, and the
ledger refuses a period whose notes do not add up to the money locked for them. Redemptions are paid from the reserve
alone, so they cannot exceed it, whatever the bank or the mintettes sign.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.money import require_money
from p2pledger.market.features.obligations.segregated import pay_or_owe
from p2pledger.market.features.rscoin.rows import (
    FLOW_MODULUS,
    MintetteRow,
    NoteEntry,
    RedeemedNote,
    Scheme,
    entry_key,
    reserve_spot,
)
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import is_hit, resumed_ms
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.money import MoneyKind
from p2pledger.primitives.market.rscoin import (
    MAX_SHARDS,
    NOTICE_MS,
    SHARD_SIZE,
    EndRscoin,
    ExpelMintette,
    IssueRscoin,
    Note,
    OpenRscoinPeriod,
    RedeemRscoin,
    issued_note_id,
    offence_of,
    scheme_id,
    shard_of,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

_LISTED_EXPULSIONS: Final = SHARD_SIZE * MAX_SHARDS


def _require_scheme(books: Books, block: BlockContext, asset: bytes) -> tuple[bytes, Scheme]:
    scheme = scheme_id(block.spec.network_id, asset)
    row = books.row(Scheme, Scheme.key(scheme))
    if row is None or not row.mintettes:
        raise Refused(Reason.NO_RSCOIN)
    return scheme, row


def _enter(books: Books, scheme: bytes, row: Scheme, note: Note, *, is_issue: bool) -> None:
    flow = (row.flow + (note.amount if is_issue else -note.amount)) % FLOW_MODULUS
    books.put(NoteEntry, entry_key(scheme, row.entries), NoteEntry(is_issue, note.id, note.owner, note.amount, flow))
    books.put(Scheme, Scheme.key(scheme), replace(row, entries=row.entries + 1, flow=flow))


def redemption_of(scheme: bytes, row: Scheme, account: bytes, amount: int) -> Movement:
    """Return the movement that pays a redeemed note from the reserve."""
    cause = Cause.RETURN if account == row.central_bank else Cause.OWNER
    route = row.central_bank, reserve_spot(scheme), account, FREE_SPOT
    return Movement(row.asset, *route, amount, cause, RedeemRscoin.code)


class OpenRscoinPeriodRule:
    """Closes a period of RSCoin and opens the next.

    who may     the issuer of a base money
    signed by   central_bank
    needs       the next number; four distinct mintettes for each shard, none expelled; no fewer entries than the last
                period had, and no more than exist; a total that equals the last one, plus the newly included issues
                and the cover, less the newly included redemptions
    changes     the period, its mintettes and its roots; the cover moves from the bank's free units to the reserve
    refuses     not_permitted, unknown_money, wrong_money, bad_period, unbacked_notes, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: OpenRscoinPeriod) -> Iterator[bytes]:
        yield operation.central_bank

    def execute(self, books: Books, operation: OpenRscoinPeriod, block: BlockContext) -> None:
        bank, asset = operation.central_bank, operation.asset
        permissions.require(books, block, bank, operation.code, asset=asset)
        require_money(books, asset, MoneyKind.BASE)
        scheme = scheme_id(block.spec.network_id, asset)
        row = books.row(Scheme, Scheme.key(scheme)) or Scheme(asset, require_asset(books, asset).issuer)
        if bank != row.central_bank:
            raise Refused(Reason.NOT_PERMITTED, "the issuer of the money opens periods")
        if operation.period != row.period + 1:
            raise Refused(Reason.BAD_PERIOD, f"the next period is {row.period + 1}")
        keys = [each.key for each in operation.mintettes]
        if not len(keys) == len(set(keys)) == SHARD_SIZE * len(operation.roots):
            raise Refused(Reason.BAD_PERIOD, "a shard has four mintettes of its own")
        for key in keys:
            named = books.row(MintetteRow, MintetteRow.key(scheme, key))
            if named is None:
                books.put(MintetteRow, MintetteRow.key(scheme, key), MintetteRow())
            elif named.offence:
                raise Refused(Reason.BAD_PERIOD, f"mintette {key.hex()[:16]} is expelled")
        if not row.included <= operation.entries <= row.entries:
            raise Refused(Reason.BAD_PERIOD, f"entries must be from {row.included} to {row.entries}")
        flow = row.included_flow
        if operation.entries > row.included:
            last = books.row(NoteEntry, entry_key(scheme, operation.entries - 1))
            assert last is not None, "an entry retired before a period included it"
            flow = last.flow
        if operation.total != row.notes_at(flow) + operation.cover:
            raise Refused(Reason.UNBACKED_NOTES)
        if operation.cover:
            route = bank, FREE_SPOT, bank, reserve_spot(scheme)
            move(books, block, Movement(asset, *route, operation.cover, Cause.OWNER, operation.code))
        row = replace(row, period=operation.period, opened_ms=block.time_ms, mintettes=operation.mintettes)
        row = replace(row, roots=operation.roots, total=operation.total, included=operation.entries, included_flow=flow)
        books.put(Scheme, Scheme.key(scheme), row)


class IssueRscoinRule:
    """Issues a note against base money.

    who may     any holder of the money, once its central bank has opened a period
    signed by   source
    needs       enough free units; a central bank that is not expelled, and has not given notice of the end
    changes     the amount moves to the bank's reserve; a new entry, which a later period turns into a note
    refuses     not_permitted, no_rscoin, rscoin_ending, expelled, zero_amount, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: IssueRscoin) -> Iterator[bytes]:
        yield operation.source

    def execute(self, books: Books, operation: IssueRscoin, block: BlockContext) -> None:
        source, asset, amount = operation.source, operation.asset, operation.amount
        permissions.require(books, block, source, operation.code, asset=asset, amount=amount)
        scheme, row = _require_scheme(books, block, asset)
        if row.ends_ms:
            raise Refused(Reason.RSCOIN_ENDING)
        require_unexpelled(books, [row.central_bank])
        route = source, FREE_SPOT, row.central_bank, reserve_spot(scheme)
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code))
        _enter(books, scheme, row, Note(issued_note_id(scheme, row.entries), operation.owner, amount), is_issue=True)


class RedeemRscoinRule:
    """Redeems a note, once.

    who may     the owner of the account that the note names
    signed by   account
    needs       the note under its shard's root of the current period; no earlier redemption of it
    changes     the amount moves from the reserve to the account's free units; a new entry, by which a later period
                drops the note. From rules version 6 on, a payment that a guard refuses becomes an obligation
    refuses     not_permitted, no_rscoin, note_redeemed, unproven_note, insufficient_encumbered, the guards
    """

    def must_sign(self, books: Books, operation: RedeemRscoin) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: RedeemRscoin, block: BlockContext) -> None:
        account, asset, amount = operation.account, operation.asset, operation.amount
        permissions.require(books, block, account, operation.code, asset=asset, amount=amount)
        scheme, row = _require_scheme(books, block, asset)
        note, key = Note(operation.note, operation.owner, amount, account), RedeemedNote.key(scheme, operation.note)
        if books.row(RedeemedNote, key) is not None:
            raise Refused(Reason.NOTE_REDEEMED)
        root = row.roots[shard_of(note.id, len(row.roots))]
        if note.is_spendable or not root.includes(note, operation.index, operation.path):
            raise Refused(Reason.UNPROVEN_NOTE)
        pay_or_owe(books, block, redemption_of(scheme, row, account, amount), scheme)
        books.put(RedeemedNote, key, RedeemedNote(row.entries))
        _enter(books, scheme, row, note, is_issue=False)


class ExpelMintetteRule:
    """Expels a mintette that has contradicted itself.

    who may     anybody
    signed by   by
    needs       a mintette of this or an earlier period that is not expelled; two statements under its signature, of
                one period: votes for two spends of a note, two entries at one position, or a seal and a later entry
    changes     no later period of this scheme can name the mintette
    refuses     not_permitted, no_rscoin, bad_evidence
    """

    def must_sign(self, books: Books, operation: ExpelMintette) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ExpelMintette, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code, asset=operation.asset)
        scheme, row = _require_scheme(books, block, operation.asset)
        mintette, key = operation.mintette, MintetteRow.key(scheme, operation.mintette)
        named = books.row(MintetteRow, key)
        if named is None or named.offence:
            raise Refused(Reason.BAD_EVIDENCE, "already expelled" if named else "not a mintette")
        offence = offence_of(operation.first, operation.second)
        if not offence:
            raise Refused(Reason.BAD_EVIDENCE, "the statements do not contradict each other")
        if not (operation.first.is_signed_by(mintette) and operation.second.is_signed_by(mintette)):
            raise Refused(Reason.BAD_EVIDENCE, "not signed by the mintette")
        books.put(MintetteRow, key, MintetteRow(offence))
        books.put(Scheme, Scheme.key(scheme), replace(row, expelled=(*row.expelled, mintette)[-_LISTED_EXPULSIONS:]))


class EndRscoinRule:
    """Gives notice of the end of a scheme, or ends it.

    who may     the issuer of the money
    signed by   central_bank
    needs       an empty reserve, no notice yet, or a notice that has run out
    changes     with notes left and no notice yet: issues stop, and holders have 365 days to redeem. Otherwise the
                scheme ends, and the money of unredeemed notes returns to the bank's free units
    refuses     not_permitted, no_rscoin, notes_outstanding
    """

    def must_sign(self, books: Books, operation: EndRscoin) -> Iterator[bytes]:
        yield operation.central_bank

    def execute(self, books: Books, operation: EndRscoin, block: BlockContext) -> None:
        bank, asset = operation.central_bank, operation.asset
        permissions.require(books, block, bank, operation.code, asset=asset)
        scheme, row = _require_scheme(books, block, asset)
        if bank != row.central_bank:
            raise Refused(Reason.NOT_PERMITTED, "the issuer of the money ends its notes")
        if left := row.notes_at(row.flow):
            if not row.ends_ms:
                books.put(Scheme, Scheme.key(scheme), replace(row, ends_ms=block.time_ms + NOTICE_MS))
                return
            if block.time_ms < max(row.ends_ms, resumed_ms(books) + DAY_MS if is_hit(books, row.ends_ms) else 0):
                raise Refused(Reason.NOTES_OUTSTANDING)
            route = bank, reserve_spot(scheme), bank, FREE_SPOT
            move(books, block, Movement(asset, *route, left, Cause.RETURN, operation.code))
        ended = Scheme(asset, bank, row.period, entries=row.entries, included=row.entries)
        books.put(Scheme, Scheme.key(scheme), ended)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        OpenRscoinPeriod: OpenRscoinPeriodRule(),
        IssueRscoin: IssueRscoinRule(),
        RedeemRscoin: RedeemRscoinRule(),
        ExpelMintette: ExpelMintetteRule(),
        EndRscoin: EndRscoinRule(),
    }
)
