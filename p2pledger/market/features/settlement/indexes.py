"""The indexes of instructions, penalties and market claims.

The core computes the entries of the first six itself (``native/market/instruction_indexes.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any, ClassVar, Final

from p2pledger.core import trade_records
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import ActionRow, MarketClaim
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.parties import SubAccount
from p2pledger.market.features.settlement.fails.penalty_rows import Mandate, Penalty, PenaltyStatus
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    Processing,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.asset_indexes import by_asset, without_money
from p2pledger.market.reading.indexes import EVERYBODY, Index, at_height, by_generation, listed_parts
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import Instruct, message_salt
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.names import object_id

OUTCOMES: Final = ("pending", "failing", "settled", "cancelled")
"""The outcomes that a venue's report counts: the settlement statuses in order, then cancelled or rejected."""
QUEUED: Final = (DueKind.SETTLE, DueKind.RECYCLE, DueKind.INSTRUCTION_EXPIRY, DueKind.UNMATCHED_TIMEOUT)
"""The kinds of an instruction's scheduled task. An open instruction has one, unless it is in a closing netting
cycle.
"""


def _accounts_if_open(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    if row.is_open and row.is_principal:
        yield from (account for account, _ in participants_of(books, key))
        legs = *legs_of(books, key), *row.added_charges
        yield from (account for leg in legs for account in (leg.giver, leg.taker))


def _securities_if_open(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    if row.is_open and row.is_principal:
        yield from without_money(books, *{leg.asset for leg in legs_of(books, key)})


def _height_if_settled(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    if row.is_principal and row.final.height:
        yield at_height(row.final.height)


def reference_subject(reference: str) -> bytes:
    return tagged_hash(MATCHING_TAG, reference.encode())


@dataclass(frozen=True, slots=True)
class NewSide(PartRow):
    """Stands in for a side's entry in ``REFERENCES`` until its block ends. The key is its subject and identifier."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 223


def side_subject(side: Instruct | InstructionRow, trade_day: int = 0) -> bytes:
    return own_reference_subject(side.by, trade_day or side.trade_day, side.own_reference)


def own_reference_subject(sender: bytes, trade_day: int, own_reference: str) -> bytes:
    return tagged_hash(MATCHING_TAG, sender + trade_day.to_bytes(8) + own_reference.encode().upper())


def side_subjects(row: InstructionRow) -> list[bytes]:
    return sorted({side_subject(row), side_subject(row, row.first_trade_day)})


def derived_identifier(sender: bytes, own_reference: str) -> bytes:
    """Return the identifier of a side whose salt derives from its own reference, with ASCII letters in upper case."""
    return object_id(Instruct.code, sender, message_salt(own_reference.encode().upper().decode()))


def _spelled_references(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    return map(reference_subject, sorted({row.reference, row.own_reference} - {""}))


def _references(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    yield from _spelled_references(books, key, row)
    if row.own_reference:
        yield from side_subjects(row)


def outcome_of(row: InstructionRow) -> int:
    """Return the position of an instruction's outcome in ``OUTCOMES``."""
    return len(OUTCOMES) - 1 if row.processing > Processing.ACCEPTED else int(row.settlement)


PARTICIPATIONS: Final = Index(0, AffirmationRow, lambda books, key, row: (key[32:],), generations=128)
"""All instructions by participant. The key of an affirmation begins with its instruction."""
OPEN_INSTRUCTIONS: Final = Index(1, InstructionRow, _accounts_if_open)
REFERENCES: Final = Index(2, InstructionRow, _references, generations=129)
REFERENCES_FOR_RULES: Final = replace(REFERENCES, generations=0)
"""The part of ``REFERENCES`` that one seek covers: all entries of loose rows, and the ``side_subjects`` of records."""
SETTLED_INSTRUCTIONS: Final = Index(3, InstructionRow, _height_if_settled)
OUTCOME_COUNTS: Final = Index(4, InstructionRow, lambda books, key, row: (row.by + bytes((outcome_of(row),)),), 0)
INSTRUCTIONS_BY_ASSET: Final = by_asset(32, InstructionRow, _securities_if_open, followed=LegRow)


def has_outcome_counts(books: Books, sender: bytes) -> bool:
    """Return whether ``OUTCOME_COUNTS`` has all instructions of an account. That never changes."""
    return books.row(SubAccount, SubAccount.key(sender)) is None


def member_entries(books: Books, identifier: bytes, record_number: int) -> Iterator[tuple[Index[Any], bytes]]:
    """Yield the index entries of an instruction that is stored in a trade's record, each with its set of pages.

    A side with its ``derived_identifier`` needs no entry for its ``side_subjects``, since that identifier finds it.
    A sub-account's instructions are not counted: each would rewrite another page, and they are few enough to list.
    """
    row, generation = require_instruction(books, identifier), trade_records.generation_of(record_number)
    counts = (OUTCOME_COUNTS,) if has_outcome_counts(books, row.by) else ()
    for index in OPEN_INSTRUCTIONS, SETTLED_INSTRUCTIONS, INSTRUCTIONS_BY_ASSET, *counts:
        yield from ((index, entry) for entry in index.entries_of(books, identifier, row))
    for account, _ in participants_of(books, identifier):
        yield by_generation(PARTICIPATIONS), generation + PARTICIPATIONS.entry(account, identifier)
    for subject in _spelled_references(books, identifier, row):
        yield by_generation(REFERENCES), generation + REFERENCES.entry(subject, identifier)
    if row.own_reference and identifier != derived_identifier(row.by, row.own_reference):
        yield from ((REFERENCES, REFERENCES.entry(subject, identifier)) for subject in side_subjects(row))


def _sides_and_maker(books: Books, key: bytes, penalty: Penalty) -> Iterator[bytes]:
    yield from (penalty.debtor, penalty.creditor)
    if (row := books.row(InstructionRow, key[1:33])) is not None:
        yield row.by


def _sides_if_unpaid(books: Books, key: bytes, penalty: Penalty) -> Iterator[bytes]:
    if penalty.status is PenaltyStatus.CHARGED and penalty.paid < penalty.amount:
        yield from (penalty.debtor, penalty.creditor)


def _everybody_if_unpriced(books: Books, key: bytes, penalty: Penalty) -> Iterator[bytes]:
    if penalty.status is PenaltyStatus.UNPRICED:
        yield EVERYBODY


def _security_of_consent(books: Books, key: bytes, row: PartialConsent) -> Iterator[bytes]:
    if any(asset := key[33:49]) and key == PartialConsent.key(key[1:33], asset):
        yield asset


def _security_of_claim(books: Books, key: bytes, row: MarketClaim) -> Iterator[bytes]:
    """Yield the security of a market claim's corporate action, which does not retire before its claims."""
    if (action := books.row(ActionRow, ActionRow.key(key[37:69]))) is not None:
        yield action.terms.asset


PENALTIES: Final = Index(5, Penalty, _sides_and_maker, 70)
UNPAID_PENALTIES: Final = Index(6, Penalty, _sides_if_unpaid, 70)
UNPRICED_PENALTIES: Final = Index(7, Penalty, _everybody_if_unpriced, 70)
MANDATES: Final = Index(8, Mandate, lambda books, key, row: (row.account,))
MARKET_CLAIMS: Final = Index(9, MarketClaim, lambda books, key, row: (row.debtor, row.creditor), 68)
CLAIMS_BY_ASSET: Final = by_asset(56, MarketClaim, _security_of_claim, 68)
CONSENTS_BY_ASSET: Final = by_asset(34, PartialConsent, _security_of_consent, 48)


def open_instructions(read: Reading) -> Iterator[tuple[bytes, InstructionRow]]:
    """Yield the open instructions in key order, one for a matched pair.

    Without the indexes, they are found through their scheduled tasks. Instructions in a closing netting cycle have no
    task, so the whole table is read while a cycle closes.
    """
    if read.has_indexes:
        rows = read.candidates(OPEN_INSTRUCTIONS, InstructionRow, None)
    elif _is_cycle_closing(read):
        rows = read.books.rows(InstructionRow)
    else:
        rows = ((key, row) for key in open_candidates(read) if (row := read.books.row(InstructionRow, key)))
    return ((key, row) for key, row in rows if row.is_open and row.is_principal)


def open_candidates(read: Reading) -> list[bytes]:
    """Return sorted identifiers among which are all of ``open_instructions``, for a caller that reads them in bulk."""
    if _is_cycle_closing(read):
        return [key for key, _ in open_instructions(read)]
    return sorted({item.reference for item in read.scheduled(*QUEUED)})


def _is_cycle_closing(read: Reading) -> bool:
    markets = {row.pay_in_spot.reference for _, row in read.books.rows(MarketRow) if row.mode is not NettingMode.CASH}
    return any(item.reference in markets for item in read.scheduled(DueKind.CYCLE))


def queued_instructions(read: Reading, accounts: Collection[bytes]) -> list[DueItem]:
    """Return the scheduled tasks of the open instructions of these accounts, or of all, the earliest first.

    Without the indexes, the instructions of other accounts are among them.
    """
    if not (accounts and read.has_indexes):
        return read.scheduled(*QUEUED)
    return queued_among(read, accounts, open_parts(read, accounts))


def open_parts(read: Reading, accounts: Collection[bytes]) -> set[bytes]:
    """Return the first bytes of the identifiers of these accounts' open instructions. It needs the indexes."""
    return set(listed_parts(read.version, OPEN_INSTRUCTIONS, accounts, b""))


def queued_among(read: Reading, accounts: Collection[bytes], parts: Collection[bytes]) -> list[DueItem]:
    """Like ``queued_instructions``, for some of the ``open_parts``."""
    rows = read.indexed(OPEN_INSTRUCTIONS, accounts, among=parts, is_read_whole=True)
    tasks = sorted((row.due_ms, row.due_kind, key) for key, row in rows if row.due_kind in QUEUED)
    return [DueItem(time_ms, DueKind(kind), key) for time_ms, kind, key in tasks]
