"""The steps of a firm's approval requests that are still pending, by the instructions that they concern.

Most operations name their instruction. A side need not name the one that it will match or be linked to, so it
*answers* every instruction with its dates and legs. Equal instructions cannot be told apart: they are all answered
once there is a side for each.

Two clerks can each affirm an instruction before either sees the other's request. So the step of an affirmation has a
unique salt that derives from the instruction, and the ledger refuses the second before anybody approves it, also under
rules version 9. Rejecting the step, or its expiry, frees the salt. An executed step keeps it, although its side may be
cancelled or may have matched an equal instruction. The next affirmation then takes the salt of the next *round*.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Set
from itertools import count, islice
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalStep, find_unique_step
from p2pledger.market.features.approvals.views import requests_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.market.features.settlement.search.match_index import waiting_counterparts
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.features.settlement.views.break_pairing import MAX_PAIRED
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.memo import Memo
from p2pledger.primitives.chain.nested_operations import with_drafts_expanded
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import APPROVAL_STEP_TAG, tagged_hash
from p2pledger.primitives.market.instructions import CorrectInstruction, Instruct, Leg, Origin
from p2pledger.primitives.schema.schemas import Operation

type _FirmLeg = tuple[bytes, bytes, bytes, int]


class PendingSide(NamedTuple):
    """A side that a request would enter or correct. A correction has no ``own_reference``."""

    request: bytes
    side: bytes
    own_reference: str
    reference: str
    legs: Counter[_FirmLeg]


class Round(NamedTuple):
    """The salt for the step of an affirmation, and the request in which such a step is pending, if any."""

    salt: bytes
    request: bytes


class _Steps(NamedTuple):
    requests: dict[bytes, set[bytes]]
    """The requests by the instructions that they name."""
    sides: dict[tuple[int, int, _FirmLeg], list[PendingSide]]
    """The sides by their two dates and each of their legs."""


_STEPS: Final = Memo[_Steps]()


class PendingSteps:
    """The pending steps of some accounts in one state."""

    def __init__(self, read: Reading, accounts: Set[bytes]) -> None:
        self._books = read.books
        self._steps = _STEPS.get(read, frozenset(accounts), lambda each: _index_steps(each, accounts))
        self._waiting: dict[bytes, Counter[object]] = {}

    def requests_naming(self, instruction: bytes) -> Set[bytes]:
        return self._steps.requests.get(instruction, frozenset())

    def request_affirming(self, identifier: bytes, row: InstructionRow, account: bytes) -> bytes:
        """Return the request whose side was prepared for this very instruction, whatever its terms are now."""
        return current_round(self._books, identifier, row, account).request if self._steps.sides else b""

    def answers(self, identifier: bytes, row: InstructionRow, account: bytes) -> list[PendingSide]:
        """Return the pending sides of an account's firm that state this instruction's trade."""
        if not self._steps.sides:
            return []
        books, firm = self._books, holder_of(self._books, account)
        principal = _by_firm(books, principal_legs(comparison_legs(books, row, legs_of(books, identifier))))
        legs = Counter(leg for leg in principal if firm in leg[:2])
        sides = self._steps.sides.get((row.trade_day, row.settle_day, min(legs)), ()) if legs else ()
        named = (each for each in sides if not row.reference or each.reference in ("", row.reference))
        return [each for each in named if each.side != identifier and legs <= each.legs]

    def is_answered(self, identifier: bytes, row: InstructionRow, answers: Sequence[PendingSide]) -> bool:
        """Return whether these ``answers`` suffice for an instruction and for those that equal it."""
        if not answers or row.origin is Origin.VENUE:
            return bool(answers)
        stated = statement_of(self._books, identifier, row)
        if (firms := stated.parties_digest()) not in self._waiting:
            waiting = waiting_counterparts(self._books, replace(stated, by=stated.counterparty, counterparty=stated.by))
            self._waiting[firms] = Counter(_terms_of(each) for _, each in islice(waiting, MAX_PAIRED))
        return len({each.side for each in answers}) >= self._waiting[firms][_terms_of(stated)]


def is_within_firm(books: Books, identifier: bytes, row: InstructionRow, firm: bytes) -> bool:
    """Return whether a firm is on both sides of a trade."""
    key = subject_of(books, identifier, row) if row.origin is Origin.VENUE else None
    return all(end and holder_of(books, end) == firm for end in (key.firms if key else (row.by, row.counterparty)))


def current_round(books: Books, identifier: bytes, row: InstructionRow, account: bytes) -> Round:
    """Return the first round in which an account's firm has executed no affirmation of an instruction.

    In a trade within one firm, each account has its own rounds. The view's row budget bounds the search.
    """
    trader = account if is_within_firm(books, identifier, row, holder_of(books, account)) else b""
    for number in count():
        salt = tagged_hash(APPROVAL_STEP_TAG, encode(("affirmation", identifier, trader, number)))[:16]
        status, request = find_unique_step(books, signer_of(books, account), salt)
        if status != "executed":
            break
    return Round(salt, request)


def _terms_of(stated: Statement) -> object:
    return stated.exact_digest(), stated.amounts, stated.reference


def _by_firm(books: Books, legs: Iterable[Leg | LegRow]) -> list[_FirmLeg]:
    return [(holder_of(books, leg.giver), holder_of(books, leg.taker), leg.asset, leg.amount) for leg in legs]


def _index_steps(read: Reading, accounts: Set[bytes]) -> _Steps:
    steps = _Steps({}, {})
    for request, operation in _pending_operations(read, accounts):
        if instruction := getattr(operation, "instruction", b""):
            steps.requests.setdefault(instruction, set()).add(request)
        if isinstance(operation, Instruct | CorrectInstruction):
            names = (operation.id, operation.own_reference) if isinstance(operation, Instruct) else (instruction, "")
            side = PendingSide(request, *names, operation.reference, Counter(_by_firm(read.books, operation.legs)))
            for leg in side.legs:
                steps.sides.setdefault((operation.trade_day, operation.settle_day, leg), []).append(side)
    return steps


def _pending_operations(read: Reading, accounts: Set[bytes]) -> Iterator[tuple[bytes, Operation]]:
    for request in requests_of(read, accounts):
        if request.pending_count and (row := read.books.row(ApprovalRow, ApprovalRow.key(request.id))):
            pending = row.pending_steps
            for key, step in read.books.rows(ApprovalStep, ApprovalStep.prefix(request.id)):
                _, number = ApprovalStep.split_key(key)
                operations = step.operations if number in pending else ()
                yield from ((request.id, each) for each in with_drafts_expanded(map(decode_operation, operations)))
